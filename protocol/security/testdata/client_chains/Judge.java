import java.io.ByteArrayInputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.Arrays;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/** Prints a file of chains with the verdict of Java's default trust manager before each name. */
public class Judge {
    public static void main(String[] args) throws Exception {
        for (String entry : Files.readString(Path.of(args[0])).substring(2).split("# ")) {
            var pem = new ByteArrayInputStream(entry.substring(entry.indexOf('\n') + 1).getBytes());
            var chain = CertificateFactory.getInstance("X.509").generateCertificates(pem).toArray(new X509Certificate[0]);
            var trusted = KeyStore.getInstance("PKCS12");
            trusted.load(null, null);
            trusted.setCertificateEntry("root", chain[chain.length - 1]);
            var factory = TrustManagerFactory.getInstance("PKIX");
            factory.init(trusted);
            var manager = (X509TrustManager) factory.getTrustManagers()[0];
            try {
                manager.checkClientTrusted(Arrays.copyOf(chain, chain.length - 1), "EC");
                System.out.print("# accepted: " + entry);
            } catch (CertificateException refusal) {
                System.out.print("# refused: " + entry);
            }
        }
    }
}
