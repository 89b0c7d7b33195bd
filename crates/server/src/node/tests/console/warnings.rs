//! The console and the gRPC API return the same warnings. The CLI and the libraries show those of the API.

use super::queue_data;
use super::site::Site;
use super::topics::fill;
use flotilla_proto::v1;
use flotilla_proto::v1::admin_client::AdminClient;
use std::time::Duration;

fn authorized<T>(site: &Site, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    let bearer = format!("Bearer {}", site.admin_token.reveal());
    request.metadata_mut().insert("authorization", bearer.parse().unwrap());
    request
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_has_the_same_warnings_in_the_console_and_the_api() {
    let site = Site::start().await;
    let (mut browser, mut api) = (site.admin().await, AdminClient::new(site.dev.channel.clone()));
    queue_data::create(&site, queue_data::policy()).await;
    queue_data::produce(&site, 2).await;
    let topic = queue_data::topic().to_string();
    let seconds = |count| Some(Duration::from_secs(count).try_into().unwrap());
    let (update, empty) = (format!("/console/topics/update?topic={topic}"), v1::TopicConfig::default);
    for (field, text, config, expected) in [
        ("retention_bytes", "1GiB", v1::TopicConfig { retention_bytes: 1 << 30, ..empty() }, "even if group"),
        (
            "tombstone_retention",
            "1h",
            v1::TopicConfig { tombstone_retention: seconds(3600), ..empty() },
            "without cleanup compact",
        ),
    ] {
        let request = v1::UpdateTopicRequest {
            topic: Some(v1::Topic { topic: topic.clone(), config: Some(config), ..Default::default() }),
            update_mask: Some(prost_types::FieldMask { paths: vec![format!("config.{field}")] }),
            validate_only: true,
        };
        // A check that a slow machine does not complete in time is reported instead.
        let warning = flotilla_testkit::until(expected, async || {
            let topic = api.update_topic(authorized(&site, request.clone())).await.unwrap().into_inner();
            topic.warnings.unwrap().messages.into_iter().find(|message| message.contains(expected))
        })
        .await;
        let changes = [(field, text)];
        flotilla_testkit::until(&warning, async || {
            fill(&mut browser, &update, &changes).await.shows(&warning)
        })
        .await;
    }

    let (deliver_after, filter) = (seconds(60), "route('a,b')".to_owned());
    let request = v1::CheckTopicUsageRequest { topic, deliver_after, filter, ..Default::default() };
    flotilla_testkit::until("the filter's warning", async || {
        let warnings = api.check_topic_usage(authorized(&site, request.clone())).await.unwrap().into_inner();
        matches!(&warnings.messages[..], [filter] if filter.contains("one pattern"))
    })
    .await;

    let fields = [("name", "new"), ("tombstone_retention", "1h")];
    fill(&mut browser, "/console/topics/create", &fields).await.expect(200, "without cleanup compact");
    site.stop().await;
}
