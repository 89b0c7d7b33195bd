import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;

/** The connection of one test to runner.py. Each request and each response is a line of JSON. */
final class Runner {
    static final ObjectMapper JSON = new ObjectMapper();

    private final BufferedReader responses;
    private final PrintStream requests;

    Runner(Socket socket) throws IOException {
        responses = new BufferedReader(new InputStreamReader(socket.getInputStream(), StandardCharsets.UTF_8));
        requests = new PrintStream(socket.getOutputStream(), true, StandardCharsets.UTF_8);
    }

    synchronized JsonNode call(String request, Map<String, ?> arguments) {
        try {
            requests.println(JSON.writeValueAsString(List.of(request, arguments)));
            return JSON.readTree(responses.readLine());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
