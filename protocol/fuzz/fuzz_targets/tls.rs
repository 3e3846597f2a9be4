//! Reads the input as mapping rules, as a key store or trust store, and as a client's certificate.

#![no_main]

use std::sync::LazyLock;

use goatq_security::Properties;
use goatq_security::tls::{PrincipalRules, ServerTls, trusted_certificates};

static SERVER: LazyLock<ServerTls> = LazyLock::new(|| {
    let key = include_str!("../../security/testdata/tls/node.key");
    let chain = include_str!("../../security/testdata/tls/node.crt");
    ServerTls::new(&properties(&[("ssl.key.pem", key), ("ssl.certificate.pem", chain)])).unwrap()
});

fn properties(settings: &[(&str, &str)]) -> Properties {
    settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let text = String::from_utf8_lossy(data);
    let (rules, name) = text.split_once('\t').unwrap_or((&text, "CN=app,O=Example"));
    if let Ok(rules) = format!("RULE:{rules},DEFAULT").parse::<PrincipalRules>() {
        assert!(rules.apply(name).is_some());
    }

    let file = std::env::temp_dir().join(format!("goatq-fuzz-store-{}", std::process::id()));
    std::fs::write(&file, data).unwrap();
    let path = file.to_str().unwrap();
    let _ = ServerTls::new(&properties(&[("ssl.keystore.location", path), ("ssl.key.password", "key-secret")]));
    for certificate in trusted_certificates(&properties(&[("ssl.truststore.location", path)])).unwrap_or_default() {
        assert_ne!(SERVER.principal(Some(&[certificate])), Ok(None));
    }
    std::fs::remove_file(&file).unwrap();
});
