import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.util.Arrays;
import java.util.Base64;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.common.utils.Exit;

/**
 * Runs Kafka's command-line tools in one JVM. A request is a line with the input in base64, the main class and the
 * arguments, separated by tabs. The response is a line with the exit status and the output in base64.
 */
public final class Scripts {
    private static final ByteArrayOutputStream OUTPUT = new ByteArrayOutputStream();

    public static void main(String[] args) throws Exception {
        var requests = new BufferedReader(new InputStreamReader(System.in));
        var responses = System.out;
        System.setOut(new PrintStream(OUTPUT, true));
        System.setErr(System.out);
        for (String line; (line = requests.readLine()) != null; OUTPUT.reset()) {
            var fields = line.split("\t", -1);
            System.setIn(new ByteArrayInputStream(Base64.getDecoder().decode(fields[0])));
            responses.println(run(fields[1], Arrays.copyOfRange(fields, 2, fields.length)));
        }
    }

    private static String run(String main, String[] arguments) throws ReflectiveOperationException {
        // A tool can catch the error below, print it and exit again. Only its first exit counts.
        var first = new AtomicReference<String>();
        Exit.setExitProcedure((status, message) -> {
            first.compareAndSet(null, response(status));
            throw new Error("exit");
        });
        try {
            Class.forName(main).getMethod("main", String[].class).invoke(null, (Object) arguments);
            first.compareAndSet(null, response(0));
        } catch (InvocationTargetException failure) {
            failure.getCause().printStackTrace();
            first.compareAndSet(null, response(1));
        }
        return first.get();
    }

    private static String response(int status) {
        return status + " " + Base64.getEncoder().encodeToString(OUTPUT.toByteArray());
    }
}
