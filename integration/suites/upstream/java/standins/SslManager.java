package org.apache.kafka.common.test;

import java.io.File;
import java.io.IOException;
import java.security.GeneralSecurityException;
import java.util.Map;
import org.apache.kafka.common.network.ConnectionMode;
import org.apache.kafka.test.TestSslUtils.SslConfigsBuilder;

/** Gives all clusters of a JVM one certificate. Kafka's class signs a new one for each, also without TLS. */
public final class SslManager {
    private static File truststore;
    private static Map<String, Object> server;

    public Map<String, Object> createSslConfig() throws IOException, GeneralSecurityException {
        if (server == null) {
            truststore = File.createTempFile("truststore", ".jks");
            server = new SslConfigsBuilder(ConnectionMode.SERVER).createNewTrustStore(truststore).build();
        }
        return server;
    }

    public Map<String, Object> createClientSslConfig() throws IOException, GeneralSecurityException {
        return new SslConfigsBuilder(ConnectionMode.CLIENT).useExistingTrustStore(truststore).build();
    }

    public void close() {}
}
