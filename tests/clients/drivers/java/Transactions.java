import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The transact and copy commands of {@link Driver}. */
final class Transactions {
    static final int COPY_TIMEOUT_MS = 10_000;
    private static final int ABORT_INTERVAL = 3;

    private final KafkaProducer<String, String> producer;
    private final String output;

    Transactions(String bootstrap, String output, String id, int timeoutMs) {
        var config = Security.addTo(Map.of("bootstrap.servers", bootstrap, "transactional.id", id, "transaction.timeout.ms", timeoutMs));
        this.output = output;
        producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
    }

    void transact() throws Exception {
        for (var words = new Scanner(System.in); words.hasNext(); System.out.println("ok")) {
            var step = words.next();
            switch (step) {
                case "begin" -> producer.beginTransaction();
                case "send" -> producer.send(new ProducerRecord<>(output, words.nextInt(), null, words.next())).get();
                case "commit" -> producer.commitTransaction();
                case "abort" -> producer.abortTransaction();
                default -> throw new IllegalArgumentException("unknown step " + step);
            }
        }
    }

    void copy(Map<String, Object> config, String input) {
        config.putAll(Map.of("enable.auto.commit", false, "isolation.level", "read_committed"));
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(input));
            for (int count = 0; ; ) {
                var records = consumer.poll(Duration.ofMillis(100));
                if (records.isEmpty()) continue;
                var group = consumer.groupMetadata();
                if (count++ % ABORT_INTERVAL == 0) write(records, group, producer::abortTransaction);
                write(records, group, producer::commitTransaction);
            }
        }
    }

    private void write(ConsumerRecords<String, String> records, ConsumerGroupMetadata group, Runnable end) {
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        producer.beginTransaction();
        for (var record : records) {
            producer.send(new ProducerRecord<>(output, record.partition(), null, record.value()));
            offsets.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
        }
        producer.flush();
        producer.sendOffsetsToTransaction(offsets, group);
        end.run();
    }
}
