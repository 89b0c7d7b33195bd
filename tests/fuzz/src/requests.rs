//! Messages of the public contract: decoded, converted to the vocabulary, encoded again.

use flotilla_proto::convert;
use flotilla_proto::v1;
use prost::Message;

/// The first byte says which message the others are.
pub fn run(data: &[u8]) {
    let Some((kind, bytes)) = data.split_first() else { return };
    match kind % 14 {
        0 => produce(bytes),
        1 => fetched(bytes),
        2 => again::<v1::FetchRequest>(bytes, |request| {
            request.partitions.iter().for_each(|partition| {
                let _ = convert::topic_name(&partition.topic);
                let _ = convert::partition_id(partition.partition);
                let _ = convert::topic_id(partition.topic_id.as_deref());
                let _ = convert::log::offset_from_wire("fetch_offset", partition.fetch_offset);
            });
            let _ = convert::log::isolation_from_wire(request.isolation_level);
        }),
        3 => again::<v1::ListOffsetsRequest>(bytes, |request| {
            for query in &request.queries {
                let _ = convert::log::position_from_wire(query.position);
            }
        }),
        4 => again::<v1::CreateTopicRequest>(bytes, |request| {
            if let Some(config) = request.topic.as_ref().and_then(|topic| topic.config.as_ref())
                && let Ok(config) = convert::admin::config_from_wire(config)
            {
                let wire = convert::admin::config_to_wire(&config);
                assert_eq!(convert::admin::config_from_wire(&wire).ok(), Some(config), "one configuration");
            }
        }),
        5 => again::<v1::UpdateTopicRequest>(bytes, |request| {
            let _ = convert::admin::mask_from_wire(request.update_mask.clone());
        }),
        6 => again::<v1::Error>(bytes, |error| {
            let _ = convert::errors::from_wire(error.clone());
        }),
        7 => again::<v1::Metadata>(bytes, |metadata| {
            for route in &metadata.topics {
                let _ = convert::topic_id(Some(&route.topic_id));
                let _: Vec<_> = route.leaders.iter().map(convert::errors::leader_from_wire).collect();
            }
        }),
        8 => again::<v1::HeartbeatRequest>(bytes, |_| ()),
        9 => again::<v1::CommitOffsetsRequest>(bytes, |_| ()),
        10 => again::<v1::EndTransactionRequest>(bytes, |_| ()),
        11 => again::<v1::ReceiveRequest>(bytes, |_| ()),
        12 => again::<v1::SettleRequest>(bytes, |_| ()),
        _ => again::<flotilla_proto::peer::v1::Frame>(bytes, |_| ()),
    }
}

fn again<M: Message + Default + PartialEq>(bytes: &[u8], look: impl Fn(&M)) {
    let Ok(message) = M::decode(bytes) else { return };
    look(&message);
    let encoded = message.encode_to_vec();
    let same = M::decode(&encoded[..]).expect("what was encoded can be decoded");
    // Not the messages: a number that is none is no number's equal.
    assert_eq!(same.encode_to_vec(), encoded, "a message comes back as it was");
}

fn produce(bytes: &[u8]) {
    let Ok(request) = v1::ProduceRequest::decode(bytes) else { return };
    let Some(batch) = request.batch else { return };
    let Ok(sent) = convert::records::batch_from_wire(batch) else { return };
    let wire = convert::records::batch_to_wire(&sent.batch);
    let back = convert::records::batch_from_wire(wire).expect("what was accepted once is accepted again");
    assert_eq!(back.batch.body, sent.batch.body, "a body is never changed");
}

fn fetched(bytes: &[u8]) {
    let Ok(response) = v1::FetchResponse::decode(bytes) else { return };
    for partition in response.partitions {
        for batch in partition.batches {
            if let Ok(fetched) = convert::records::fetched_from_wire(batch) {
                let _ = fetched.batch.header.verify(&fetched.batch.body);
            }
        }
    }
}
