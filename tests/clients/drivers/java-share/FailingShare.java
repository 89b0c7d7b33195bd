import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A share consumer that closes after its first records, as it does when a handler throws inside try-with-resources.
 * It starts once for each line of input, and prints OFFSET:DELIVERY_COUNT of those records.
 * The arguments are BOOTSTRAP TOPIC GROUP ACKNOWLEDGEMENT_MODE.
 */
public class FailingShare {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", args[2], "share.acknowledgement.mode", args[3]);
        for (var input = new Scanner(System.in); input.hasNextLine(); input.nextLine()) {
            var received = new ArrayList<String>();
            try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(args[1]));
                while (received.isEmpty()) {
                    for (var record : consumer.poll(Duration.ofMillis(500))) {
                        received.add(record.offset() + ":" + record.deliveryCount().orElseThrow());
                    }
                }
            }
            System.out.println(String.join(" ", received));
        }
    }
}
