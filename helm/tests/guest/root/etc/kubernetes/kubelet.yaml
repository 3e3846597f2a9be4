apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
clusterDNS: [10.88.0.1]
clusterDomain: cluster.local
resolvConf: ""
# Only the test's network namespace reaches the guest.
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
# Accounting that no test reads, and that costs much under emulation.
localStorageCapacityIsolation: false
volumeStatsAggPeriod: 1h
nodeStatusUpdateFrequency: 30s
