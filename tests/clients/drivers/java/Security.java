import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.apache.kafka.common.security.plain.PlainLoginModule;
import org.apache.kafka.common.security.scram.ScramLoginModule;

/** The security settings of {@link Driver}. tests/clients/credentials.py describes the variables. */
public final class Security implements AuthenticateCallbackHandler {
    private static final String CA = System.getenv("DRIVER_CA");
    private static final String IDENTITY = System.getenv("DRIVER_IDENTITY");
    private static final String MECHANISM = System.getenv("DRIVER_MECHANISM");
    private static final String TOKEN = System.getenv("DRIVER_TOKEN");
    private static final String USER = System.getenv("DRIVER_USER");

    private record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
            implements OAuthBearerToken {}

    static Map<String, Object> addTo(Map<String, Object> settings) {
        var config = new HashMap<>(settings);
        config.put("security.protocol", (MECHANISM == null ? "" : "SASL_") + (CA == null ? "PLAINTEXT" : "SSL"));
        if (CA != null) config.putAll(Map.of("ssl.truststore.type", "PEM", "ssl.truststore.location", CA));
        if (IDENTITY != null) config.putAll(Map.of("ssl.keystore.type", "PEM", "ssl.keystore.location", IDENTITY));
        if (MECHANISM == null) return config;
        config.put("sasl.mechanism", MECHANISM);
        if (!MECHANISM.equals("OAUTHBEARER")) {
            var module = MECHANISM.equals("PLAIN") ? PlainLoginModule.class : ScramLoginModule.class;
            config.put("sasl.jaas.config", "%s required username='%s' password='%s';".formatted(module.getName(), USER, TOKEN));
        } else {
            config.put("sasl.jaas.config", OAuthBearerLoginModule.class.getName() + " required;");
            config.put("sasl.login.callback.handler.class", Security.class);
        }
        return config;
    }

    @Override
    public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
        for (var callback : callbacks) {
            if (!(callback instanceof OAuthBearerTokenCallback request)) throw new UnsupportedCallbackException(callback);
            long now = System.currentTimeMillis();
            request.token(new Token(TOKEN, Set.of(), now + Duration.ofHours(1).toMillis(), "ignored", now));
        }
    }

    @Override
    public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> entries) {}

    @Override
    public void close() {}
}
