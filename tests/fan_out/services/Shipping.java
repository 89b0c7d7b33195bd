package shop;

import static io.awspring.cloud.sqs.listener.SqsHeaders.MessageSystemAttributes.SQS_MESSAGE_GROUP_ID_HEADER;

import io.awspring.cloud.sqs.annotation.SqsListener;
import io.awspring.cloud.sqs.operations.SqsTemplate;
import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.URI;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.messaging.handler.annotation.Header;

/** The shipping handler of shop.py in Java. docs/using/fan-out.md shows the listener. */
@SpringBootApplication
public class Shipping {
    public record Order(int order, String item) {}

    private final SqsTemplate sqs;

    Shipping(SqsTemplate sqs) {
        this.sqs = sqs;
    }

    public static void main(String[] args) {
        SpringApplication.run(Shipping.class, args);
    }

    @SqsListener("shipping")
    void shipping(Order order, @Header(SQS_MESSAGE_GROUP_ID_HEADER) String key, @Header String traceparent) throws IOException {
        ship(order, traceparent);
        sqs.send(to -> to.queue("orders").payload(order).header("routing-key", "order.shipped").header("traceparent", traceparent)
                .messageGroupId(key).messageDeduplicationId("order.shipped-" + order.order()));
    }

    private static void ship(Order order, String traceparent) throws IOException {
        var url = URI.create("%s/ship/%d/%s".formatted(System.getenv("PARTNERS"), order.order(), order.item())).toURL();
        var request = (HttpURLConnection) url.openConnection();
        request.setRequestMethod("POST");
        request.setRequestProperty("traceparent", traceparent);
        // An error status throws an exception.
        request.getInputStream().close();
    }
}
