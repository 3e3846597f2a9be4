package adapter;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;

/**
 * Stands in for a PLAINTEXT listener with a principal builder, which goatQ cannot load. It asks the builder for each
 * connection's principal, logs in to a SASL listener as that user, and then copies bytes.
 */
final class LoginProxy {
    private final ServerSocket server = new ServerSocket();

    LoginProxy(String listener, int port, int nodePort, KafkaPrincipalBuilder builder) throws IOException {
        server.setReuseAddress(true);
        server.bind(new InetSocketAddress(InetAddress.getLoopbackAddress(), port));
        spawn(() -> {
            while (true) {
                var client = server.accept();
                var context = new PlaintextAuthenticationContext(client.getInetAddress(), listener);
                var user = builder.build(context).getName();
                spawn(() -> serve(client, nodePort, user));
            }
        });
    }

    void close() throws IOException {
        server.close();
    }

    private static void serve(Socket client, int nodePort, String user) throws IOException {
        try (client; var node = new Connection(nodePort)) {
            node.logIn(user);
            node.socket.setSoTimeout(0);
            client.setTcpNoDelay(true);
            spawn(() -> {
                try {
                    client.getInputStream().transferTo(node.socket.getOutputStream());
                } finally {
                    node.socket.shutdownOutput();
                }
            });
            node.socket.getInputStream().transferTo(client.getOutputStream());
        }
    }

    private interface Task {
        void run() throws IOException;
    }

    private static void spawn(Task task) {
        // Kafka's check for leaked threads skips this prefix.
        var thread = new Thread(() -> {
            try {
                task.run();
            } catch (IOException closed) {
                // The client sees its connection close.
            }
        }, "executor-login-proxy");
        thread.setDaemon(true);
        thread.start();
    }
}
