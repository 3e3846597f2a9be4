package adapter;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslAuthenticateResponseData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;

/** A blocking connection to one node. An Admin client would choose the node itself, and start a thread. */
final class Connection implements AutoCloseable {
    final Socket socket;

    Connection(int port) throws IOException {
        socket = new Socket(InetAddress.getLoopbackAddress(), port);
        socket.setTcpNoDelay(true);
        socket.setSoTimeout(60_000);
    }

    void logIn(String user) throws IOException {
        ask(new SaslHandshakeRequestData().setMechanism("PLAIN"));
        var token = ("\0" + user + "\0" + Settings.PASSWORD).getBytes(UTF_8);
        var response = (SaslAuthenticateResponseData) ask(new SaslAuthenticateRequestData().setAuthBytes(token));
        if (response.errorCode() != 0) {
            throw new IOException(user + " cannot log in: " + response.errorMessage());
        }
    }

    ApiMessage ask(ApiMessage request) throws IOException {
        var key = ApiKeys.forId(request.apiKey());
        var header = new RequestHeader(key, key.latestVersion(false), "adapter", 0);
        var body = RequestUtils.serialize(header.data(), header.headerVersion(), request, header.apiVersion());
        var frame = ByteBuffer.allocate(4 + body.remaining()).putInt(body.remaining()).put(body);
        socket.getOutputStream().write(frame.array());
        var input = new DataInputStream(socket.getInputStream());
        var response = new byte[input.readInt()];
        input.readFully(response);
        return AbstractResponse.parseResponse(ByteBuffer.wrap(response), header).data();
    }

    @Override
    public void close() throws IOException {
        socket.close();
    }
}
