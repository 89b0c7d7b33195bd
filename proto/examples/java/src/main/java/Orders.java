import com.google.protobuf.ByteString;
import flotilla.v1.*;
import flotilla.v1.QueueOuterClass.PullRequest;
import flotilla.v1.QueueOuterClass.SettleRequest;
import io.grpc.ManagedChannelBuilder;

/** Sends a record to the topic "orders", consumes it in a group, and works it as a job. Usage: Orders HOST:PORT */
public class Orders {
  public static void main(String[] args) throws Exception {
    var channel = ManagedChannelBuilder.forTarget(args[0]).usePlaintext().build();
    var messaging = MessagingGrpc.newBlockingV2Stub(channel);
    var hello = NewRecord.newBuilder().setValue(ByteString.copyFromUtf8("hello"));
    messaging.send(SendRequest.newBuilder().setTopic("orders").addRecords(hello).build());

    var stream = messaging.subscribe();
    var subscription = Subscription.newBuilder().setGroupId("billing").addTopics("orders");
    stream.write(SubscribeRequest.newBuilder().setOpen(subscription).build());
    for (int consumed = 0; consumed == 0; ) { // A service would continue.
      for (var record : stream.read().getRecordsList()) {
        System.out.println("consumed " + record.getValue().toStringUtf8());
        stream.write(SubscribeRequest.newBuilder().addAckIds(record.getAckId()).build());
        consumed++;
      }
    }
    stream.halfClose(); // The stream ends when the node has committed and left the group.
    while (stream.read() != null) {}

    var queue = QueueGrpc.newBlockingV2Stub(channel);
    var pull = PullRequest.newBuilder().setGroupId("workers").setTopic("orders").setMaxWaitMs(5000);
    for (var job : queue.pull(pull.build()).getDeliveriesList()) {
      System.out.println("worked " + job.getRecord().getValue().toStringUtf8());
      var ack = SettleRequest.Settlement.newBuilder().setDeliveryId(job.getDeliveryId());
      ack.setOutcome(SettleRequest.Outcome.OUTCOME_ACK);
      queue.settle(SettleRequest.newBuilder().setGroupId("workers").addSettlements(ack).build());
    }
    channel.shutdown();
  }
}
