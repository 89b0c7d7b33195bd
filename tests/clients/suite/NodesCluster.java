import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import kafka.server.ControllerServer;
import kafka.server.KafkaBroker;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.DescribeTopicsResult;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.GroupProtocol;
import org.apache.kafka.clients.consumer.ShareConsumer;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.PartitionInfo;
import org.apache.kafka.common.TopicPartitionInfo;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.internals.Topic;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.JaasUtils;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.api.Type;
import org.apache.kafka.server.fault.FaultHandlerException;
import org.apache.kafka.test.TestUtils;
import org.opentest4j.TestAbortedException;

/**
 * The real nodes of one test. Node IDs start at 1, so broker 0 stands for the last node, or for all nodes if the test
 * expects a single broker.
 */
final class NodesCluster implements ClusterInstance {
    /** The test has already run with another configuration that results in the same nodes. */
    static final class Repeated extends TestAbortedException {}

    private record Started(List<Integer> ports, Map<String, String> topicDefaults, Map<String, String> shareDefaults) {}

    private static final long WAIT_MS = 60_000;

    private final Runner runner;
    private final ClusterConfig config;
    private final Set<Integer> stoppedNodes = ConcurrentHashMap.newKeySet();
    private final Set<String> configuredGroups = new HashSet<>();
    private Started nodes;
    private volatile String latestTopic;

    NodesCluster(Runner runner, ClusterConfig config) {
        this.runner = runner;
        this.config = config;
    }

    @Override
    public void start() {
        if (started()) {
            return;
        }
        var servers = new TreeMap<>(config.perServerOverrideProperties());
        servers.put(-1, config.serverProperties());
        if (servers.values().stream().flatMap(each -> each.values().stream()).anyMatch(NodesCluster::namesClass)) {
            throw needsEmbeddedBroker("a plugin");
        }
        var passwords = config.brokerSecurityProtocol().name.startsWith("SASL") ? Map.of(
            JaasUtils.KAFKA_PLAIN_ADMIN, JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD,
            JaasUtils.KAFKA_PLAIN_USER1, JaasUtils.KAFKA_PLAIN_USER1_PASSWORD) : Map.of();
        var response = runner.call("create", Map.of(
            "brokers", config.numBrokers(), "servers", servers, "passwords", passwords, "admin", JaasUtils.KAFKA_PLAIN_ADMIN));
        if (response.isNull()) {
            throw new Repeated();
        }
        nodes = Runner.JSON.convertValue(response, Started.class);
        setConfigs(new ConfigResource(ConfigResource.Type.BROKER, ""), nodes.topicDefaults);
    }

    private static boolean namesClass(String value) {
        return value.startsWith("org.apache.kafka.");
    }

    private Error needsEmbeddedBroker(String use) {
        runner.call("embedded", Map.of("use", use));
        return new Error("only an embedded broker has " + use);
    }

    @Override
    public void shutdownBroker(int id) {
        var running = nodesOf(id).stream().filter(stoppedNodes::add).toList();
        runner.call("stop", Map.of("nodes", running));
    }

    @Override
    public void startBroker(int id) {
        var stopped = nodesOf(id).stream().filter(stoppedNodes::remove).toList();
        runner.call("restart", Map.of("nodes", stopped));
    }

    private List<Integer> nodesOf(int broker) {
        return broker == 0 && config.numBrokers() == 1 ? nodeIds() : List.of(nodeOf(broker));
    }

    private int nodeOf(int broker) {
        return broker == 0 ? nodes.ports.size() : broker;
    }

    private List<Integer> nodeIds() {
        return IntStream.rangeClosed(1, nodes.ports.size()).boxed().toList();
    }

    @Override
    public Map<Integer, KafkaBroker> brokers() {
        var brokers = new TreeMap<Integer, KafkaBroker>() {
            @Override
            public KafkaBroker get(Object id) {
                return broker((Integer) id);
            }
        };
        (config.numBrokers() == 1 ? List.of(0) : nodeIds()).forEach(id -> brokers.put(id, broker(id)));
        return brokers;
    }

    private KafkaBroker broker(int id) {
        return proxy(KafkaBroker.class, (self, method, arguments) -> {
            switch (method.getName()) {
                case "shutdown" -> shutdownBroker(id);
                case "startup" -> startBroker(id);
                case "awaitShutdown" -> { }
                case "isShutdown" -> {
                    return stoppedNodes.contains(nodeOf(id));
                }
                case "boundPort" -> {
                    return nodes.ports.get(nodeOf(id) - 1);
                }
                default -> throw needsEmbeddedBroker("KafkaBroker." + method.getName());
            }
            return null;
        });
    }

    @Override
    public Admin admin(Map<String, Object> configs, boolean usingBootstrapControllers) {
        var admin = ClusterInstance.super.admin(configs, usingBootstrapControllers);
        return proxy(Admin.class, (self, method, arguments) -> {
            switch (method.getName()) {
                case "createTopics" -> {
                    var topics = ((Collection<?>) arguments[0]).stream().map(topic -> onNodes((NewTopic) topic)).toList();
                    topics.forEach(topic -> latestTopic = topic.name());
                    arguments[0] = topics;
                }
                case "describeTopics" -> {
                    if (arguments[0] instanceof List<?> names && Topic.isInternal((String) names.get(0))) {
                        return describeInternal((String) names.get(0));
                    }
                }
                case "alterPartitionReassignments" -> arguments[0] = ((Map<?, ?>) arguments[0]).entrySet().stream()
                    .collect(Collectors.toMap(Map.Entry::getKey, move -> ((Optional<?>) move.getValue())
                        .map(target -> onNodes((NewPartitionReassignment) target))));
                case "incrementalAlterConfigs" -> ((Map<?, ?>) arguments[0]).keySet().stream()
                    .map(ConfigResource.class::cast)
                    .filter(resource -> resource.type() == ConfigResource.Type.GROUP)
                    .forEach(group -> setShareDefaults(group.name()));
                default -> { }
            }
            return forward(admin, method, arguments);
        });
    }

    @Override
    @SuppressWarnings("unchecked")
    public <K, V> Consumer<K, V> consumer(Map<String, Object> configs) {
        var consumer = ClusterInstance.super.consumer(configs);
        return proxy(Consumer.class, (self, method, arguments) -> {
            if (method.getName().equals("partitionsFor") && arguments[0] instanceof String topic && Topic.isInternal(topic)) {
                return List.of(new PartitionInfo(topic, 0, leaderOfInternal(topic), new Node[0], new Node[0]));
            }
            return forward(consumer, method, arguments);
        });
    }

    private DescribeTopicsResult describeInternal(String topic) throws Exception {
        var leader = leaderOfInternal(topic);
        var partitions = IntStream.range(0, 3).mapToObj(index -> new TopicPartitionInfo(index, leader, List.of(), List.of()));
        var description = new TopicDescription(topic, true, partitions.toList());
        return new DescribeTopicsResult(null, Map.of(topic, KafkaFuture.completedFuture(description))) {};
    }

    /**
     * Tests look up the leader of an internal topic to stop a coordinator. Those for groups have only one. The state of a
     * share group is in the partitions that it reads.
     */
    private Node leaderOfInternal(String topic) throws Exception {
        try (var admin = ClusterInstance.super.admin(Map.of(), false)) {
            if (topic.equals(Topic.GROUP_METADATA_TOPIC_NAME)) {
                return admin.describeConsumerGroups(List.of("any")).all().get().get("any").coordinator();
            }
            var leader = new AtomicReference<Node>();
            TestUtils.waitForCondition(() -> {
                leader.set(partitionsOf(admin, latestTopic).get(0).leader());
                return leader.get() != null && !stoppedNodes.contains(leader.get().id());
            }, WAIT_MS, latestTopic + " has no leader");
            return leader.get();
        }
    }

    private static List<TopicPartitionInfo> partitionsOf(Admin admin, String topic) throws Exception {
        return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
    }

    private NewTopic onNodes(NewTopic topic) {
        if (topic.replicasAssignments() == null) {
            return topic;
        }
        var assignments = new HashMap<>(topic.replicasAssignments());
        assignments.replaceAll((partition, brokers) -> onNodes(brokers));
        return new NewTopic(topic.name(), assignments).configs(topic.configs());
    }

    private NewPartitionReassignment onNodes(NewPartitionReassignment move) {
        return new NewPartitionReassignment(onNodes(move.targetReplicas()));
    }

    private List<Integer> onNodes(List<Integer> brokers) {
        return brokers.stream().map(this::nodeOf).toList();
    }

    private static <T> T proxy(Class<T> type, InvocationHandler handler) {
        return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, handler));
    }

    private static Object forward(Object target, Method method, Object[] arguments) throws Throwable {
        try {
            return method.invoke(target, arguments);
        } catch (InvocationTargetException error) {
            throw error.getCause();
        }
    }

    @Override
    public <K, V> ShareConsumer<K, V> shareConsumer(Map<String, Object> configs, Deserializer<K> keys, Deserializer<V> values) {
        if (configs.get("group.id") instanceof String group) {
            setShareDefaults(group);
        }
        return ClusterInstance.super.shareConsumer(configs, keys, values);
    }

    /** Nodes have no defaults for share groups, so each group gets them as its own configs before the test uses it. */
    private synchronized void setShareDefaults(String group) {
        if (configuredGroups.add(group)) {
            setConfigs(new ConfigResource(ConfigResource.Type.GROUP, group), nodes.shareDefaults);
        }
    }

    private void setConfigs(ConfigResource resource, Map<String, String> configs) {
        if (configs.isEmpty()) {
            return;
        }
        var changes = configs.entrySet().stream()
            .map(each -> new AlterConfigOp(new ConfigEntry(each.getKey(), each.getValue()), AlterConfigOp.OpType.SET))
            .toList();
        try (var admin = ClusterInstance.super.admin(Map.of(), false)) {
            admin.incrementalAlterConfigs(Map.of(resource, changes)).all().get();
        } catch (ExecutionException | InterruptedException error) {
            throw new IllegalStateException("cannot set " + configs + " for " + resource, error);
        }
    }

    /** Tests create an internal topic only to start its coordinator. */
    @Override
    public void createTopic(String topic, int partitions, short replicas) throws InterruptedException {
        if (!Topic.isInternal(topic)) {
            ClusterInstance.super.createTopic(topic, partitions, replicas);
        }
    }

    @Override
    public void waitTopicCreation(String topic, int partitions) throws InterruptedException {
        try (var admin = admin()) {
            TestUtils.waitForCondition(() -> {
                var found = partitionsOf(admin, topic);
                return found.size() == partitions
                    && (!stoppedNodes.isEmpty() || found.stream().allMatch(partition -> partition.leader() != null));
            }, WAIT_MS, topic + " was not created");
        }
    }

    @Override
    public void waitTopicDeletion(String topic) throws InterruptedException {
        try (var admin = admin()) {
            TestUtils.waitForCondition(() -> !admin.listTopics().names().get().contains(topic), WAIT_MS, topic + " remains");
        }
    }

    @Override
    public void waitAcls(AclBindingFilter filter, Collection<AccessControlEntry> entries) throws InterruptedException {
        try (var admin = admin()) {
            TestUtils.waitForCondition(() -> {
                var found = admin.describeAcls(filter).values().get().stream().map(AclBinding::entry);
                return found.collect(Collectors.toSet()).containsAll(entries);
            }, WAIT_MS, "the ACLs lack " + entries);
        }
    }

    @Override
    public void ensureConsistentMetadata() {}

    @Override
    public void waitForReadyBrokers() {}

    @Override
    public String bootstrapServers() {
        return nodes.ports.stream().map(port -> "127.0.0.1:" + port).collect(Collectors.joining(","));
    }

    @Override
    public List<Integer> brokerBoundPorts() {
        return nodes.ports;
    }

    @Override
    public Set<GroupProtocol> supportedGroupProtocols() {
        return Set.of(GroupProtocol.CLASSIC, GroupProtocol.CONSUMER);
    }

    @Override
    public ClusterConfig config() {
        return config;
    }

    @Override
    public Type type() {
        return Type.CO_KRAFT;
    }

    @Override
    public ListenerName clientListener() {
        return config.brokerListenerName();
    }

    @Override
    public boolean started() {
        return nodes != null;
    }

    @Override
    public void stop() {
        nodeIds().forEach(this::shutdownBroker);
    }

    @Override
    public boolean stopped() {
        return stoppedNodes.containsAll(nodeIds());
    }

    @Override
    public String clusterId() {
        throw needsEmbeddedBroker("a preset cluster ID");
    }

    @Override
    public Map<Integer, ControllerServer> controllers() {
        throw needsEmbeddedBroker("a ControllerServer");
    }

    @Override
    public Set<Integer> controllerIds() {
        return controllers().keySet();
    }

    @Override
    public ListenerName controllerListenerName() {
        throw needsEmbeddedBroker("a controller listener");
    }

    @Override
    public String bootstrapControllers() {
        throw needsEmbeddedBroker("a controller listener");
    }

    @Override
    public Optional<FaultHandlerException> firstFatalException() {
        throw needsEmbeddedBroker("a fault handler");
    }

    @Override
    public Optional<FaultHandlerException> firstNonFatalException() {
        throw needsEmbeddedBroker("a fault handler");
    }
}
