import java.time.Duration;
import java.util.Map;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The share command of the Java client, which needs Kafka 4.2. tests/clients/share_group.py describes it. */
public class Share {
    public static void main(String[] args) {
        var name = args[3];
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", args[4],
                "share.acknowledgement.mode", "explicit", "share.acquire.mode", "record_limit");
        var endOfInput = CompletableFuture.runAsync(() -> new Scanner(System.in).hasNext());
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[1]));
            while (!endOfInput.isDone()) {
                System.out.println(name + " poll");
                for (var record : consumer.poll(Duration.ofMillis(500))) {
                    long value = Long.parseLong(record.value());
                    short count = record.deliveryCount().orElseThrow();
                    System.out.println("%s record %d %d %d %d".formatted(name, record.partition(), record.offset(), value, count));
                    consumer.acknowledge(record, verdict(value, count));
                }
                consumer.commitSync(Duration.ofSeconds(10)).forEach((partition, error) -> {
                    if (error.isEmpty()) System.out.println(name + " settled " + partition.partition());
                });
            }
        }
    }

    private static AcknowledgeType verdict(long value, short count) {
        if (value % 10 == 3) return AcknowledgeType.REJECT;
        return value % 10 == 5 && count == 1 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
    }
}
