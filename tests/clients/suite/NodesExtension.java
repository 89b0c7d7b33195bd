import java.util.List;
import java.util.stream.Stream;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.junit.ClusterTestExtensions;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.Extension;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.TestTemplateInvocationContext;
import org.junit.jupiter.api.extension.TestTemplateInvocationContextProvider;
import org.junit.platform.commons.support.ReflectionSupport;

/** Lets Kafka's extension read a test's annotations, and replaces each cluster that it would embed. */
public final class NodesExtension implements TestTemplateInvocationContextProvider {
    static final ThreadLocal<Runner> RUNNER = new ThreadLocal<>();

    @Override
    public boolean supportsTestTemplate(ExtensionContext context) {
        return true;
    }

    @Override
    public Stream<TestTemplateInvocationContext> provideTestTemplateInvocationContexts(ExtensionContext context) {
        return new ClusterTestExtensions().provideTestTemplateInvocationContexts(context)
            .map(embedded -> new Invocation(new NodesCluster(RUNNER.get(), configOf(embedded))));
    }

    private static ClusterConfig configOf(TestTemplateInvocationContext embedded) {
        try {
            var field = embedded.getClass().getDeclaredField("clusterConfig");
            return (ClusterConfig) ReflectionSupport.makeAccessible(field).get(embedded);
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException(error);
        }
    }

    private record Invocation(NodesCluster cluster)
        implements TestTemplateInvocationContext, BeforeEachCallback, ParameterResolver {

        @Override
        public List<Extension> getAdditionalExtensions() {
            return List.of(this);
        }

        @Override
        public void beforeEach(ExtensionContext context) {
            cluster.start();
        }

        @Override
        public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
            return parameter.getParameter().getType() == ClusterInstance.class;
        }

        @Override
        public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
            return cluster;
        }
    }
}
