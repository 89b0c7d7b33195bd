//! Passes wake-ups and events from any thread to the event loop.

use flotilla_bindings::{Event, Severity, Value};
use napi::Status;
use napi::bindgen_prelude::Function;
use napi::threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode};
use parking_lot::Mutex;
use std::mem;
use std::sync::Arc;
use std::task::{Wake, Waker};

/// While a blocked event loop has this many events to read, log messages and spans are dropped.
const EVENTS_MAX: usize = 10_000;

pub(crate) struct Inbox {
    /// It does not keep the event loop running.
    wake: ThreadsafeFunction<(), (), (), Status, false, true>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    woken: Vec<u32>,
    /// Each with the ID of its client.
    events: Vec<(u32, Event)>,
    /// Whether `wake` is queued.
    is_scheduled: bool,
}

impl Inbox {
    pub(crate) fn new(wake: &Function<(), ()>) -> napi::Result<Arc<Self>> {
        let wake = wake.build_threadsafe_function().callee_handled::<false>().weak::<true>().build()?;
        Ok(Arc::new(Self { wake, state: Mutex::default() }))
    }

    pub(crate) fn waker(self: &Arc<Self>, id: u32) -> Waker {
        Arc::new(Alarm { inbox: Arc::clone(self), id }).into()
    }

    pub(crate) fn report(&self, client: u32, event: Event) {
        // The logger has only warnings. Of the failed sends, the package reports those that the application ignores.
        if matches!(&event, Event::Log { severity: Severity::Info | Severity::FailedSend, .. }) {
            return;
        }
        self.change(|state| {
            if state.events.len() < EVENTS_MAX || matches!(event, Event::Notice { .. }) {
                state.events.push((client, event));
            }
        });
    }

    pub(crate) fn take_woken(&self) -> Vec<u32> {
        let mut state = self.state.lock();
        state.is_scheduled = false;
        mem::take(&mut state.woken)
    }

    /// Returns a list of the client, the kind and the content of each event.
    pub(crate) fn take_events(&self) -> Value {
        let events = mem::take(&mut self.state.lock().events);
        let describe = |(client, event): (u32, Event)| {
            let (kind, content) = match event {
                Event::Log { message, .. } => ("log", message.into()),
                Event::Span(span) => ("span", span),
                Event::Notice { id, kind, delivery_id, error } => {
                    ("notice", Value::List(vec![id.into(), kind.into(), delivery_id, error]))
                }
            };
            Value::List(vec![client.into(), kind.into(), content])
        };
        Value::List(events.into_iter().map(describe).collect())
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        if !mem::replace(&mut state.is_scheduled, true) {
            drop(state);
            // It fails only once the environment has ended.
            self.wake.call((), ThreadsafeFunctionCallMode::NonBlocking);
        }
    }
}

struct Alarm {
    inbox: Arc<Inbox>,
    id: u32,
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.inbox.change(|state| state.woken.push(self.id));
    }
}
