//! The APIs that the clients use: their versions, their frames and the error codes in their responses.

use bytes::Bytes;
pub use kafka_protocol::error::ResponseError as Code;
use kafka_protocol::messages::{self, ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};

/// A request. None names more than one topic.
pub trait Api: Request + 'static {
    /// The version that is sent.
    const VERSION: i16;

    /// The first error in a response.
    fn error(response: &Self::Response) -> Option<Code>;
}

macro_rules! apis {
    ($($request:ident, $version:literal, |$response:ident| $codes:expr;)*) => {$(
        impl Api for messages::$request {
            const VERSION: i16 = $version;

            fn error($response: &Self::Response) -> Option<Code> {
                first_error($codes)
            }
        }
    )*};
}

apis! {
    FindCoordinatorRequest, 3, |response| [response.error_code];
    InitProducerIdRequest, 4, |response| [response.error_code];
    AddPartitionsToTxnRequest, 3, |response| {
        response.results_by_topic_v3_and_below[0].results_by_partition.iter().map(|one| one.partition_error_code)
    };
    ProduceRequest, 11, |response| response.responses[0].partition_responses.iter().map(|one| one.error_code);
    AddOffsetsToTxnRequest, 3, |response| [response.error_code];
    TxnOffsetCommitRequest, 3, |response| response.topics[0].partitions.iter().map(|one| one.error_code);
    EndTxnRequest, 3, |response| [response.error_code];
    // The member needs the id in a response with this code.
    JoinGroupRequest, 5, |response| (response.error_code != Code::MemberIdRequired.code()).then_some(response.error_code);
    SyncGroupRequest, 3, |response| [response.error_code];
    HeartbeatRequest, 3, |response| [response.error_code];
    OffsetFetchRequest, 7, |response| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|one| one.error_code).chain([response.error_code])
    };
    FetchRequest, 12, |response| {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|one| one.error_code).chain([response.error_code])
    };
}

fn first_error(codes: impl IntoIterator<Item = i16>) -> Option<Code> {
    codes.into_iter().find_map(Code::try_from_code)
}

/// The key of a request's API.
pub fn key<R: Api>() -> ApiKey {
    ApiKey::try_from(R::KEY).expect("a known API")
}

/// Encodes a frame without its length.
pub fn encode<R: Api>(request: &R) -> Bytes {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(R::VERSION)
        .with_client_id(Some(text("sim")));
    let mut frame = Vec::<u8>::new();
    header.encode(&mut frame, R::header_version(R::VERSION)).expect("a valid header");
    request.encode(&mut frame, R::VERSION).expect("a valid request");
    frame.into()
}

/// Decodes the responses to pipelined requests. Returns the first error, or else the last response.
pub fn decode<R: Api>(frames: Vec<Bytes>) -> Result<R::Response, Code> {
    let mut last = None;
    for mut frame in frames {
        ResponseHeader::decode(&mut frame, R::Response::header_version(R::VERSION)).expect("a valid header");
        let response = R::Response::decode(&mut frame, R::VERSION).expect("a valid response");
        if let Some(code) = R::error(&response) {
            return Err(code);
        }
        last = Some(response);
    }
    Ok(last.expect("at least one request was sent"))
}

/// Converts a string to the protocol's string or to one of its wrappers.
pub fn text<T: From<StrBytes>>(string: &str) -> T {
    StrBytes::from_string(string.to_owned()).into()
}
