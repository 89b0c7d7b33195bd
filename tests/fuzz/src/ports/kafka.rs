//! The Kafka lines of a script. They share a connection, which is opened with the bootstrap token if there is none.
//!
//! | Line | Effect |
//! | --- | --- |
//! | `API FIELD=VALUE...` | Sends a request, as `kafka_encoder` describes, and reads its response |
//! | `detach API FIELD=VALUE...` | Sends a request, and leaves its connection open and unused |
//! | `frame BYTES` | Sends a percent-encoded frame, and reads its response |
//! | `connect` | Replaces the connection with one that is not authenticated |
//! | `close` | Closes the connection |

use super::kafka_encoder::{Request, encode};
use super::socket;
use super::variables::Variables;
use bytes::Bytes;
use flotilla_testkit::PROGRESS;
use kafka_protocol::messages::{self, ApiKey, ResponseHeader};
use kafka_protocol::protocol::Decodable;
use percent_encoding::percent_decode_str;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

/// After this time, a request that is allowed to wait is abandoned.
const LONG_POLL: Duration = Duration::from_secs(2);

pub(super) struct Client {
    address: SocketAddr,
    stream: Option<TcpStream>,
    /// Whether the script has authenticated or framed requests itself. Quotas may then delay responses indefinitely.
    is_manual: bool,
    detached: Vec<TcpStream>,
    correlation_id: i32,
}

impl Client {
    pub fn new(address: SocketAddr) -> Self {
        Self { address, stream: None, is_manual: false, detached: Vec::new(), correlation_id: 0 }
    }

    /// Returns the API and the version of a request that had a response.
    pub fn run(&mut self, line: &str, variables: &mut Variables) -> Option<String> {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("close", _) => self.stream = None,
            ("connect", _) => (self.stream, self.is_manual) = (Some(socket::connect(self.address)), true),
            ("frame", text) => {
                let frame: Vec<u8> = percent_decode_str(&variables.expand(text)).collect();
                self.send(&frame, variables);
                self.is_manual = true;
                self.receive(line, false);
            }
            ("detach", line) => {
                let request = encode(line, 0, variables)?;
                self.send(&request.frame, variables);
                self.detached.extend(self.stream.take());
            }
            _ => return self.call(line, variables),
        }
        None
    }

    pub fn assert_serves(&mut self, variables: &mut Variables) {
        self.stream = None;
        assert!(self.call("DescribeCluster", variables).is_some(), "the Kafka port does not serve any more");
    }

    fn call(&mut self, line: &str, variables: &mut Variables) -> Option<String> {
        self.correlation_id += 1;
        let correlation_id = self.correlation_id;
        let request = encode(line, correlation_id, variables)?;
        let Request { key, version, .. } = request;
        self.send(&request.frame, variables);
        self.is_manual |= key == ApiKey::SaslHandshake;
        if !request.has_response {
            return None;
        }
        let is_long_poll = matches!(key, ApiKey::JoinGroup | ApiKey::SyncGroup | ApiKey::ShareFetch);
        let mut response = self.receive(line, is_long_poll)?;
        if !self.is_manual {
            let header: ResponseHeader = decode(&mut response, key.response_header_version(version));
            assert_eq!(header.correlation_id, correlation_id, "the response belongs to {line}");
            capture(key, version, &mut response, variables);
        }
        Some(format!("{key:?} {version}"))
    }

    fn send(&mut self, frame: &[u8], variables: &Variables) {
        let stream = self.stream.get_or_insert_with(|| {
            self.is_manual = false;
            log_in(self.address, variables)
        });
        // If the node has closed the connection, the next read fails too.
        write_frame(stream, frame).ok();
    }

    fn receive(&mut self, line: &str, is_long_poll: bool) -> Option<Bytes> {
        let mut stream = self.stream.take()?;
        stream.set_read_timeout(Some(if is_long_poll || self.is_manual { LONG_POLL } else { PROGRESS })).ok();
        let response = read_frame(&mut stream);
        if socket::is_timeout(&response) && !self.is_manual {
            assert!(is_long_poll, "no response to {line}");
            stream.shutdown(Shutdown::Write).ok();
            stream.set_read_timeout(Some(PROGRESS)).ok();
            let closed = io::copy(&mut stream, &mut io::sink());
            assert!(!socket::is_timeout(&closed), "a disconnect does not end {line}");
        }
        tracing::debug!(?response);
        self.stream = response.is_ok().then_some(stream);
        response.ok()
    }
}

fn log_in(address: SocketAddr, variables: &Variables) -> TcpStream {
    let mut stream = socket::connect(address);
    for line in ["SaslHandshake mechanism=PLAIN", "SaslAuthenticate auth_bytes=%00token%00$TOKEN"] {
        let request = encode(line, 0, variables).expect("the API exists");
        write_frame(&mut stream, &request.frame).expect("the node reads a login");
        read_frame(&mut stream).expect("the node responds to a login");
    }
    stream
}

fn write_frame(stream: &mut TcpStream, frame: &[u8]) -> io::Result<()> {
    stream.write_all(&[(frame.len() as u32).to_be_bytes().as_slice(), frame].concat())
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Bytes> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut frame = vec![0_u8; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut frame)?;
    Ok(frame.into())
}

fn decode<T: Decodable>(bytes: &mut Bytes, version: i16) -> T {
    T::decode(bytes, version).expect("the response is valid")
}

/// Sets variables to the ids and epochs that later requests need.
fn capture(key: ApiKey, version: i16, body: &mut Bytes, variables: &mut Variables) {
    match key {
        ApiKey::CreateTopics => {
            let response: messages::CreateTopicsResponse = decode(body, version);
            if let Some(topic) = response.topics.iter().find(|topic| !topic.topic_id.is_nil()) {
                variables.set("TOPIC", topic.topic_id.as_u128() as i128);
            }
        }
        ApiKey::InitProducerId => {
            let response: messages::InitProducerIdResponse = decode(body, version);
            if response.error_code == 0 {
                variables.set("PRODUCER", response.producer_id.0);
                variables.set("EPOCH", response.producer_epoch);
            }
        }
        ApiKey::Fetch => {
            let response: messages::FetchResponse = decode(body, version);
            if response.session_id != 0 {
                variables.set("SESSION", response.session_id);
            }
        }
        ApiKey::JoinGroup => {
            let response: messages::JoinGroupResponse = decode(body, version);
            if !response.member_id.is_empty() {
                variables.set("MEMBER", response.member_id.as_str());
            }
            if response.error_code == 0 {
                variables.set("GENERATION", response.generation_id);
            }
        }
        ApiKey::ConsumerGroupHeartbeat => {
            let response: messages::ConsumerGroupHeartbeatResponse = decode(body, version);
            if response.error_code == 0 {
                variables.set("GENERATION", response.member_epoch);
            }
        }
        ApiKey::ShareGroupHeartbeat => {
            let response: messages::ShareGroupHeartbeatResponse = decode(body, version);
            if response.error_code == 0 {
                variables.set("GENERATION", response.member_epoch);
            }
        }
        _ => {}
    }
}
