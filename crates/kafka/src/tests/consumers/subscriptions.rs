//! Subscriptions by name and by regular expression.

use super::*;
use crate::tests::access::{connect_as, grant};
use crate::tests::admin;

#[tokio::test(start_paused = true)]
async fn names_and_the_pattern_change_independently_and_follow_the_topics() {
    let (node, mut client) = start().await;
    let client = &mut client;
    let mut member = Member::join(client, join("a").with_subscribed_topic_names(Some(Vec::new()))).await;
    let names = member.request().with_subscribed_topic_names(Some(vec![name("later"), name("not valid")]));
    assert_eq!(member.send(client, names).await, 0);
    node.topic("later", 1, Default::default()).await;
    member.reach(client, 1).await;

    let pattern = member.request().with_subscribed_topic_regex(Some(text("(^ord.*)|(^x)")));
    assert_eq!(member.send(client, pattern).await, 4);
    node.topic("orders-eu", 2, Default::default()).await;
    member.reach(client, 6).await;
    assert_eq!(client.call(5, &admin::delete(TOPIC)).await.responses[0].error_code, 0);
    member.reach(client, 3).await;

    assert_eq!(member.send(client, member.request().with_subscribed_topic_names(Some(Vec::new()))).await, 2);
    assert_eq!(member.send(client, member.request().with_subscribed_topic_regex(Some(text("")))).await, 0);
    member.acknowledge(client).await;
    let group = describe(client).await;
    assert_eq!((group.group_state.as_str(), group.assignor_name.as_str()), ("Stable", "range"));
}

#[tokio::test(start_paused = true)]
async fn a_pattern_matches_only_topics_that_the_member_may_describe() {
    let (node, mut client) = start().await;
    node.topic("secret", 2, Default::default()).await;
    let mut guest =
        connect_as(&client, "guest", &[("read", "group:*", 30), ("read", "topic:orders", 29)]).await;
    let to_all =
        |id: &str| join(id).with_subscribed_topic_names(None).with_subscribed_topic_regex(Some(text(".*")));
    let mut restricted = Member::join(&mut guest, to_all("a")).await;
    assert_eq!((restricted.partitions().len(), describe(&mut guest).await.error_code), (3, 0));
    assert_eq!(node.broker.get_group(&context(), group()).await.unwrap().topics.len(), 1);

    let mut other = Member::join(&mut client, to_all("b")).await;
    restricted.reach(&mut guest, 2).await;
    other.reach(&mut client, 3).await;
    let hidden = describe(&mut guest).await;
    assert_eq!((hidden.error_code, hidden.members.len()), (29, 0));

    grant(&node.broker, "guest", "read", "topic:secret").await;
    assert_eq!(restricted.poll(&mut guest).await, 2);
    other.reach(&mut client, 2).await;
    restricted.reach(&mut guest, 3).await;
}
