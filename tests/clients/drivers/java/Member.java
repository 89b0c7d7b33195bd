import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.clients.consumer.RoundRobinAssignor;
import org.apache.kafka.clients.consumer.StickyAssignor;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The member command of {@link Driver}. */
record Member(String name, String group, String mode) implements ConsumerRebalanceListener {
    private static final Map<String, Class<?>> ASSIGNORS = Map.of(
            "range", RangeAssignor.class, "roundrobin", RoundRobinAssignor.class,
            "sticky", StickyAssignor.class, "cooperative-sticky", CooperativeStickyAssignor.class);

    Map<String, Object> config(String bootstrap) {
        var config = new HashMap<String, Object>(Map.of(
                "bootstrap.servers", bootstrap, "group.id", group, "auto.offset.reset", "earliest",
                "auto.commit.interval.ms", 200, "heartbeat.interval.ms", 500, "session.timeout.ms", 10_000));
        if (mode.equals("static")) config.putAll(Map.of("group.instance.id", name, "session.timeout.ms", 120_000));
        var assignor = System.getenv().getOrDefault("DRIVER_ASSIGNOR", mode.equals("cooperative") ? "cooperative-sticky" : null);
        if (assignor != null) config.put("partition.assignment.strategy", ASSIGNORS.get(assignor).getName());
        if ("consumer".equals(System.getenv("DRIVER_GROUP_PROTOCOL"))) {
            config.put("group.protocol", "consumer");
            config.keySet().removeAll(List.of("heartbeat.interval.ms", "session.timeout.ms", "partition.assignment.strategy"));
        }
        return Security.addTo(config);
    }

    void run(String bootstrap, String topic) throws ReflectiveOperationException {
        var endOfInput = CompletableFuture.runAsync(() -> new Scanner(System.in).hasNext());
        try (var consumer = new KafkaConsumer<>(config(bootstrap), new StringDeserializer(), new StringDeserializer())) {
            if (mode.equals("regex")) subscribeToPattern(consumer, topic + ".*");
            else consumer.subscribe(List.of(topic), this);
            while (!endOfInput.isDone()) {
                var records = consumer.poll(Duration.ofMillis(100));
                records.forEach(r -> report("record " + r.partition() + " " + r.offset() + " " + r.value()));
                if (records.isEmpty()) continue;
                consumer.commitAsync((offsets, error) -> {
                    if (error == null) offsets.forEach((p, next) -> report("committed " + p.partition() + " " + next.offset()));
                });
            }
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        changed("assigned", partitions);
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        changed("revoked", partitions);
    }

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        changed("lost", partitions);
    }

    /** Uses reflection because this file is also compiled for version 3, which has no server-side patterns. */
    private void subscribeToPattern(KafkaConsumer<?, ?> consumer, String regex) throws ReflectiveOperationException {
        var pattern = Class.forName("org.apache.kafka.clients.consumer.SubscriptionPattern");
        KafkaConsumer.class.getMethod("subscribe", pattern, ConsumerRebalanceListener.class)
                .invoke(consumer, pattern.getConstructor(String.class).newInstance(regex), this);
    }

    private void changed(String event, Collection<TopicPartition> partitions) {
        report(event + partitions.stream().map(p -> " " + p.partition()).collect(Collectors.joining()));
    }

    private void report(String line) {
        // Unlike println, this is a single write.
        System.out.print(name + " " + line + "\n");
    }
}
