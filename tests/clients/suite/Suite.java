import java.io.IOException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.lang.invoke.MethodHandles;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.producer.Producer;
import org.junit.platform.engine.DiscoverySelector;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.LauncherDiscoveryRequest;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.objectweb.asm.ClassReader;
import org.objectweb.asm.ClassVisitor;
import org.objectweb.asm.ClassWriter;
import org.objectweb.asm.MethodVisitor;
import org.objectweb.asm.Opcodes;

/** Prints a port and the names of the tests in a jar. Each connection to the port then runs one test; see runner.py. */
public final class Suite {
    public static void main(String[] args) throws Exception {
        // These helpers only inspect the state of an embedded broker. The rest of their tests is about clients.
        skip(Consumer.class, "ShareConsumerTest",
            "waitForMetadataCache", "verifyShareGroupStateTopicRecordsProduced", "verifyYammerMetricCount");
        skip(Consumer.class, "ConsumerBounceTest", "lambda$seekAndCommitWithBrokerFailures$0");
        skip(Producer.class, "ProducerSendWhileDeletionTest", "verifyTopicDeletion");
        skip(Admin.class, "DeleteTopicTest", "waitForReplicaCreated", "waitForReplicaDeleted");

        var tests = discover(Path.of(args[0]));
        var server = new ServerSocket(0, 0, InetAddress.getLoopbackAddress());
        System.out.println(server.getLocalPort() + " " + String.join(" ", tests.keySet()));
        System.setOut(System.err);
        new Thread(() -> {
            try {
                while (true) {
                    var socket = server.accept();
                    new Thread(() -> serve(socket, tests)).start();
                }
            } catch (IOException error) {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        }).start();
        System.in.readAllBytes();
        Runtime.getRuntime().halt(0);
    }

    private static Map<String, String> discover(Path jar) {
        var plan = LauncherFactory.create().discover(request(DiscoverySelectors.selectClasspathRoots(Set.of(jar))));
        var tests = new TreeMap<String, String>();
        for (var root : plan.getRoots()) {
            for (var test : plan.getDescendants(root)) {
                if (test.getSource().orElse(null) instanceof MethodSource method) {
                    tests.put(method.getJavaClass().getSimpleName() + "." + method.getMethodName(), test.getUniqueId());
                }
            }
        }
        return tests;
    }

    private static void serve(Socket socket, Map<String, String> tests) {
        try (socket) {
            var runner = new Runner(socket);
            var test = runner.call("next", Map.of()).asText();
            Thread.currentThread().setName(test);
            NodesExtension.RUNNER.set(runner);
            var failures = new ArrayList<String>();
            var listener = new TestExecutionListener() {
                @Override
                public void executionFinished(TestIdentifier identifier, TestExecutionResult result) {
                    result.getThrowable().filter(error -> !(error instanceof NodesCluster.Repeated)).ifPresent(error -> {
                        var trace = new StringWriter();
                        error.printStackTrace(new PrintWriter(trace));
                        failures.add(trace.toString());
                    });
                }
            };
            LauncherFactory.create().execute(request(List.of(DiscoverySelectors.selectUniqueId(tests.get(test)))), listener);
            runner.call("finished", Map.of("failures", failures));
        } catch (IOException error) {
            error.printStackTrace();
        }
    }

    private static LauncherDiscoveryRequest request(List<? extends DiscoverySelector> selectors) {
        return LauncherDiscoveryRequestBuilder.request()
            .selectors(selectors)
            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
            .configurationParameter("junit.jupiter.extensions.autodetection.include", NodesExtension.class.getName())
            .build();
    }

    /** Loads a class in the package of {@code neighbor}, in which some methods only return, with true if they have a result. */
    private static void skip(Class<?> neighbor, String name, String... methods) throws Exception {
        var remaining = new ArrayList<>(List.of(methods));
        var writer = new ClassWriter(ClassWriter.COMPUTE_MAXS);
        new ClassReader(neighbor.getPackageName() + "." + name).accept(new ClassVisitor(Opcodes.ASM9, writer) {
            @Override
            public MethodVisitor visitMethod(int access, String method, String descriptor, String signature, String[] thrown) {
                var body = super.visitMethod(access, method, descriptor, signature, thrown);
                if (!remaining.remove(method)) {
                    return body;
                }
                body.visitCode();
                body.visitInsn(Opcodes.ICONST_1);
                body.visitInsn(descriptor.endsWith("V") ? Opcodes.RETURN : Opcodes.IRETURN);
                body.visitMaxs(0, 0);
                body.visitEnd();
                return null;
            }
        }, 0);
        if (!remaining.isEmpty()) {
            throw new NoSuchMethodException(name + " has no " + remaining);
        }
        MethodHandles.privateLookupIn(neighbor, MethodHandles.lookup()).defineClass(writer.toByteArray());
    }
}
