import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;

/** The KRaft controllers, as a broker reaches them. */
final class Quorum {
    static final int FIRST_ID = 9000;
    static final long RETRY_MS = 20;

    final String clusterId;
    final int[] ports;
    /** An index into ports. MetadataObserver keeps it current. */
    volatile int active;
    private final Set<Socket> sockets = ConcurrentHashMap.newKeySet();
    private volatile List<Integer> avoidedPorts = List.of();

    Quorum(String clusterId, int[] ports) {
        this.clusterId = clusterId;
        this.ports = ports;
    }

    /** Drops the requests to these controllers, counted from 1, and uses all others again. */
    void avoid(int[] numbers) throws IOException {
        avoidedPorts = Arrays.stream(numbers).mapToObj(number -> ports[number - 1]).toList();
        for (Socket socket : sockets) {
            if (avoidedPorts.contains(socket.getPort())) {
                socket.close();
            }
        }
    }

    /** A blocking connection to the active controller, for one thread at a time. */
    final class Connection implements AutoCloseable {
        private Socket socket;

        /** Returns null if the controller is unreachable. */
        AbstractResponse send(ApiMessage request) throws IOException {
            ApiKeys key = ApiKeys.forId(request.apiKey());
            var header = new RequestHeader(key, key.latestVersion(false), "bench", 0);
            ByteBuffer bytes = RequestUtils.serialize(header.data(), header.headerVersion(), request, header.apiVersion());
            int port = ports[active];
            if (avoidedPorts.contains(port)) {
                return null; // A frozen controller's listen queue would fill up, and connecting then blocks for minutes.
            }
            try {
                if (socket == null || socket.getPort() != port) {
                    close();
                    socket = new Socket(InetAddress.getLoopbackAddress(), port);
                    socket.setTcpNoDelay(true);
                    sockets.add(socket);
                }
                if (avoidedPorts.contains(socket.getPort())) {
                    close();
                    return null;
                }
                int size = bytes.remaining();
                socket.getOutputStream().write(ByteBuffer.allocate(4 + size).putInt(size).put(bytes).array());
                var input = new DataInputStream(socket.getInputStream());
                byte[] response = new byte[input.readInt()];
                input.readFully(response);
                return AbstractResponse.parseResponse(ByteBuffer.wrap(response), header);
            } catch (IOException e) {
                close();
                return null;
            }
        }

        /** Repeats the request until an active controller has executed it. */
        ApiMessage call(ApiMessage request) throws IOException, InterruptedException {
            while (true) {
                AbstractResponse response = send(request);
                Errors error = response == null ? Errors.NOT_CONTROLLER : response.errorCounts().keySet().stream()
                    .filter(e -> e != Errors.NONE).findAny().orElse(Errors.NONE);
                switch (error) {
                    case NONE, TOPIC_ALREADY_EXISTS -> {
                        return response.data();
                    }
                    case NOT_CONTROLLER, REQUEST_TIMED_OUT, DUPLICATE_BROKER_REGISTRATION -> Thread.sleep(RETRY_MS);
                    default -> throw new IOException("unexpected response: " + response);
                }
            }
        }

        @Override
        public void close() throws IOException {
            if (socket != null) {
                sockets.remove(socket);
                socket.close();
                socket = null;
            }
        }
    }
}
