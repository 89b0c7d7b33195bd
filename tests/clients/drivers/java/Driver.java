import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The driver of Apache Kafka's Java client. tests/clients/clients.py describes the commands. */
public record Driver(String bootstrap, String topic) {
    public static void main(String[] args) throws Exception {
        var driver = new Driver(args[0], args[1]);
        switch (args[2]) {
            case "produce" -> driver.produce(args[3]);
            case "consume" -> driver.consume(Long.parseLong(args[3]), Integer.parseInt(args[4]));
            case "member" -> new Member(args[3], args[4], args[5]).run(args[0], args[1]);
            case "offset" -> System.out.println(driver.offset(Long.parseLong(args[3])));
            case "transact" -> new Transactions(args[0], args[1], args[3], Integer.parseInt(args[4])).transact();
            case "copy" -> new Transactions(args[0], args[5], args[5] + "-" + args[3], Transactions.COPY_TIMEOUT_MS)
                    .copy(new Member(args[3], args[4], "eager").config(args[0]), args[1]);
            default -> throw new IllegalArgumentException("unknown command " + args[2]);
        }
    }

    private void produce(String codec) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "compression.type", codec);
        try (var producer = new KafkaProducer<>(Security.addTo(config), new ByteArraySerializer(), new ByteArraySerializer())) {
            var sent = new ArrayList<Future<RecordMetadata>>();
            new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> sent.add(producer.send(parse(line))));
            for (var future : sent) System.out.println(future.get().offset());
        }
    }

    private void consume(long offset, int count) {
        try (var consumer = consumer()) {
            consumer.assign(List.of(new TopicPartition(topic, 0), new TopicPartition(topic, 1)));
            for (var partition : consumer.assignment()) consumer.seek(partition, offset);
            while (count > 0) {
                var records = consumer.poll(Duration.ofSeconds(1));
                records.forEach(record -> System.out.println(format(record)));
                count -= records.count();
            }
        }
    }

    private long offset(long timestamp) {
        var partition = new TopicPartition(topic, 0);
        try (var consumer = consumer()) {
            if (timestamp == -2) return consumer.beginningOffsets(List.of(partition)).get(partition);
            if (timestamp == -1) return consumer.endOffsets(List.of(partition)).get(partition);
            return consumer.offsetsForTimes(Map.of(partition, timestamp)).get(partition).offset();
        }
    }

    private KafkaConsumer<byte[], byte[]> consumer() {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", "none", "isolation.level", "read_committed");
        return new KafkaConsumer<>(Security.addTo(config), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    private ProducerRecord<byte[], byte[]> parse(String line) {
        var fields = line.split(" ");
        var record = new ProducerRecord<byte[], byte[]>(
                topic, Integer.valueOf(fields[0]), Long.valueOf(fields[2]), decode(fields[3]), decode(fields[4]));
        for (int i = 5; i < fields.length; i += 2) record.headers().add(fields[i], decode(fields[i + 1]));
        return record;
    }

    private static String format(ConsumerRecord<byte[], byte[]> record) {
        var line = new StringBuilder("%d %d %d %s %s".formatted(
                record.partition(), record.offset(), record.timestamp(), encode(record.key()), encode(record.value())));
        for (var header : record.headers()) line.append(" " + header.key() + " " + encode(header.value()));
        return line.toString();
    }

    private static byte[] decode(String text) {
        return text.equals("-") ? null : HexFormat.of().parseHex(text.substring(1));
    }

    private static String encode(byte[] data) {
        return data == null ? "-" : "x" + HexFormat.of().formatHex(data);
    }
}
