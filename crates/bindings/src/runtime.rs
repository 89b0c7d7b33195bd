//! The Tokio runtime of one client, and the calls that the application's threads poll in it.

use crate::args::{Args, Dialect};
use crate::events::{self, Listener};
use crate::failure::{Failure, Result};
use crate::producer::{Producer, Sender};
use crate::schemas::Schemas;
use crate::session::Session;
use crate::source::Source;
use crate::value::Value;
use flotilla_client::{Delivery, Record};
use flotilla_types::trace::Carried;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::any::Any;
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// How long a disconnection or a fork waits for the runtime's thread. Only a name lookup can take that long.
const THREAD_WAIT: Duration = Duration::from_millis(500);

/// The number of forks between the first process and this one.
static GENERATION: AtomicU32 = AtomicU32::new(0);

/// Must be called in the child of a fork, before anything else.
pub fn forked() {
    GENERATION.fetch_add(1, Ordering::Relaxed);
}

pub type Task<T = Value> = BoxFuture<'static, Result<T>>;

/// A client, or something that it has created.
pub trait Object: Any + Send + Sync {
    /// A method that needs no request completes in its first poll.
    fn call(self: Arc<Self>, method: String, args: Args) -> Task;

    fn as_sender(self: Arc<Self>) -> Option<Arc<dyn Sender>> {
        None
    }

    fn as_source(&self) -> Option<&dyn Source> {
        None
    }
}

struct Runtime {
    tokio: tokio::runtime::Handle,
    owner: Mutex<Option<tokio::runtime::Runtime>>,
    is_stopped: AtomicBool,
    stopped: Arc<Notify>,
    generation: u32,
    listener: Listener,
    schemas: Arc<Schemas>,
}

impl Runtime {
    fn is_inherited(&self) -> bool {
        self.generation != GENERATION.load(Ordering::Relaxed)
    }

    fn enter<T>(&self, work: impl FnOnce() -> T) -> Result<T> {
        if self.is_inherited() {
            let message = "the client belongs to the parent of this forked process; connect again";
            return Err(Failure::new(Failure::CLOSED, message));
        }
        let _entered = self.tokio.enter();
        Ok(events::report_to(&self.listener, work))
    }

    /// Destructors may start tasks. In a forked child, they would use the locks and sockets of the parent.
    fn release<T>(self: &Arc<Self>, owned: T) {
        if self.is_inherited() {
            mem::forget((Arc::clone(self), owned));
        } else {
            let _ = self.enter(|| drop(owned));
        }
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        self.owner.get_mut().take().into_iter().for_each(tokio::runtime::Runtime::shutdown_background);
    }
}

/// A package's reference to an object.
pub struct Handle {
    runtime: Arc<Runtime>,
    /// `None` only while it is dropped.
    object: Option<Arc<dyn Object>>,
}

impl Handle {
    /// Creates a client, which connects on its first call.
    pub fn client(args: &Args, listener: Listener) -> Result<Self> {
        let session = Session::new(args, Arc::clone(&listener))?;
        let reported = Arc::clone(&listener);
        let tokio = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("flotilla-io")
            .on_thread_start(move || events::report_thread_to(Arc::clone(&reported)))
            .enable_all()
            .build()
            .map_err(|error| Failure::unavailable(format!("cannot start the client's thread: {error}")))?;
        let runtime = Runtime {
            tokio: tokio.handle().clone(),
            owner: Mutex::new(Some(tokio)),
            is_stopped: AtomicBool::new(false),
            stopped: Arc::default(),
            generation: GENERATION.load(Ordering::Relaxed),
            listener,
            schemas: Arc::clone(&session.schemas),
        };
        Ok(Self { runtime: Arc::new(runtime), object: Some(Arc::new(session)) })
    }

    /// Returns the handle of an object in a result of this one.
    pub fn with(&self, object: Arc<dyn Object>) -> Self {
        Self { runtime: Arc::clone(&self.runtime), object: Some(object) }
    }

    pub fn object(&self) -> &Arc<dyn Object> {
        self.object.as_ref().expect("a handle has its object until it is dropped")
    }

    pub fn downcast<T: Object>(&self) -> Option<&T> {
        (&**self.object() as &dyn Any).downcast_ref()
    }

    pub fn is_inherited(&self) -> bool {
        self.runtime.is_inherited()
    }

    /// The schemas of the records that the client has returned.
    pub fn schemas(&self) -> &Arc<Schemas> {
        &self.runtime.schemas
    }

    /// Of a producer: buffers a record if that succeeds without waiting. After `None`, use [`Sender::send`].
    pub fn try_send(&self, topic: &str, record: Record) -> Option<Delivery> {
        let producer =
            self.downcast::<Producer>().filter(|_| !self.runtime.is_stopped.load(Ordering::Acquire))?;
        self.runtime.enter(|| producer.try_send(topic, record)).ok()?
    }

    /// `None` unless the object is a reader or a consumer of this process.
    pub fn source(&self) -> Option<&dyn Source> {
        self.object().as_source().filter(|_| !self.is_inherited())
    }

    /// The argument `traceparent` makes the call's requests part of the application's trace.
    pub fn call(&self, dialect: Dialect, method: String, arguments: Vec<(String, Value)>) -> Call {
        let args = Args::new(dialect, arguments);
        let traceparent = args.optional("traceparent", |arg| arg.string()).ok().flatten();
        let task = Arc::clone(self.object()).call(method, args);
        self.run(match traceparent.map(|text| Carried::read(text.as_bytes())) {
            Some(Carried::Context(context)) => Box::pin(flotilla_client::traces::within(context, task)),
            _ => task,
        })
    }

    /// The task fails once the client is disconnected.
    pub fn run<T>(&self, task: Task<T>) -> Call<T> {
        Call { runtime: Arc::clone(&self.runtime), task: Some(task), needs_runtime: true, stopped: None }
    }

    /// For a task that uses no timer or socket, such as a delivery. It also works after the disconnection.
    pub fn observe<T>(&self, task: Task<T>) -> Call<T> {
        Call { runtime: Arc::clone(&self.runtime), task: Some(task), needs_runtime: false, stopped: None }
    }

    /// Of a client: the first failure of a send that the application has not seen, also after the disconnection.
    pub fn unseen_failure(&self) -> Option<Failure> {
        self.downcast::<Session>().filter(|_| !self.is_inherited())?.unseen_failure()
    }

    /// Like [`Self::unseen_failure`], but marks all failures as seen.
    pub fn report_failure(&self) -> Option<Failure> {
        self.downcast::<Session>().filter(|_| !self.is_inherited())?.report_failure()
    }

    /// Ends all tasks, connections and calls of the client. Records that are not acknowledged fail.
    pub fn disconnect(&self) {
        if !self.is_inherited()
            && let Some(tokio) = self.runtime.owner.lock().take()
        {
            self.runtime.is_stopped.store(true, Ordering::Release);
            self.runtime.stopped.notify_waiters();
            tokio.shutdown_timeout(THREAD_WAIT);
        }
    }

    /// Parks the client's thread, so that it holds no lock of the process during a fork.
    pub fn pause(&self) -> Paused {
        let ((resume, resumed), (park, parked)) = (sync_channel(0), sync_channel(1));
        if !self.is_inherited() {
            self.runtime.tokio.spawn(async move { park.send(()).map(|()| resumed.recv()) });
            let _ = parked.recv_timeout(THREAD_WAIT);
        }
        Paused { runtime: Arc::clone(&self.runtime), resume: Some(resume) }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.runtime.release(self.object.take());
    }
}

/// Dropping it resumes the thread.
pub struct Paused {
    runtime: Arc<Runtime>,
    resume: Option<SyncSender<()>>,
}

impl Drop for Paused {
    fn drop(&mut self) {
        self.runtime.release(self.resume.take());
    }
}

/// A call in progress. Dropping it cancels it.
pub struct Call<T = Value> {
    runtime: Arc<Runtime>,
    /// `None` once it has completed.
    task: Option<Task<T>>,
    needs_runtime: bool,
    stopped: Option<Pin<Box<OwnedNotified>>>,
}

impl<T> Call<T> {
    /// Polls without a waker. If the call is pending, it must be polled again with one.
    pub fn start(&mut self) -> Poll<Result<T>> {
        self.advance(&mut Context::from_waker(Waker::noop()))
    }

    pub fn poll(&mut self, waker: &Waker) -> Poll<Result<T>> {
        let mut context = Context::from_waker(waker);
        if self.needs_runtime && !self.runtime.is_inherited() {
            let stopped = || Box::pin(Arc::clone(&self.runtime.stopped).notified_owned());
            let _ = self.stopped.get_or_insert_with(stopped).poll_unpin(&mut context);
        }
        self.advance(&mut context)
    }

    fn advance(&mut self, context: &mut Context) -> Poll<Result<T>> {
        let is_stopped = self.needs_runtime && self.runtime.is_stopped.load(Ordering::Acquire);
        let polled = self.runtime.enter(|| {
            let task = self.task.as_mut().filter(|_| !is_stopped);
            let polled = task
                .map_or_else(|| Poll::Ready(Err(Failure::closed("client"))), |task| task.poll_unpin(context));
            self.task.take_if(|_| polled.is_ready());
            polled
        });
        polled.unwrap_or_else(|failure| Poll::Ready(Err(failure)))
    }
}

impl<T> Drop for Call<T> {
    fn drop(&mut self) {
        if self.task.is_some() || self.stopped.is_some() {
            self.runtime.release((self.task.take(), self.stopped.take()));
        }
    }
}

/// Runs a task on the client's thread until it ends, is aborted or the client is disconnected.
#[expect(
    clippy::disallowed_methods,
    reason = "the named place of this crate; the client's runtime owns the task"
)]
pub(crate) fn spawn<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    tokio::spawn(task)
}
