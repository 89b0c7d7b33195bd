//! The queue through which the clients' threads report to Python without the GIL.

use crate::convert::to_python;
use flotilla_bindings::{self as bindings, Event, Listener, Severity, Value};
use pyo3::prelude::*;
use std::collections::VecDeque;
use std::mem;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};
use std::time::Duration;

/// Further log messages and spans are dropped while this many events wait for the GIL.
const EVENTS_MAX: usize = 10_000;

#[pyclass(frozen)]
pub(crate) struct Events(Arc<Queue>);

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    events: VecDeque<Event>,
    /// The tokens of the calls that an event loop must poll again.
    woken: Vec<u64>,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.lock());
        self.changed.notify_one();
    }
}

struct Token(Arc<Queue>, u64);

impl Wake for Token {
    fn wake(self: Arc<Self>) {
        self.0.change(|state| state.woken.push(self.1));
    }
}

impl Events {
    pub(crate) fn listener(&self) -> Listener {
        let queue = Arc::clone(&self.0);
        bindings::Events::new(move |event| {
            queue.change(|state| {
                if state.events.len() < EVENTS_MAX || matches!(event, Event::Notice { .. }) {
                    state.events.push_back(event);
                }
            });
        })
    }

    pub(crate) fn waker(&self, token: u64) -> Waker {
        Arc::new(Token(Arc::clone(&self.0), token)).into()
    }
}

#[pymethods]
impl Events {
    #[new]
    fn new() -> Self {
        Self(Arc::default())
    }

    fn wait(&self, py: Python, seconds: f64) -> Vec<u64> {
        let is_empty = |state: &mut State| state.events.is_empty() && state.woken.is_empty();
        py.detach(|| {
            drop(self.0.changed.wait_timeout_while(
                self.0.lock(),
                Duration::from_secs_f64(seconds),
                is_empty,
            ));
        });
        mem::take(&mut self.0.lock().woken)
    }

    fn pop(&self, py: Python) -> PyResult<Option<Py<PyAny>>> {
        let event = self.0.lock().events.pop_front();
        let fields = event.map(|event| match event {
            Event::Log { severity, message } => {
                // The levels of `logging`.
                let level = match severity {
                    Severity::Info => 20,
                    Severity::FailedSend | Severity::Warning => 30,
                    Severity::Error => 40,
                };
                vec!["log".into(), level.into(), message.into()]
            }
            Event::Span(span) => vec!["span".into(), span],
            Event::Notice { id, kind, delivery_id, error } => {
                vec![id.into(), kind.into(), delivery_id, error]
            }
        });
        fields.map(|fields| to_python(py, None, Value::Tuple(fields))).transpose()
    }
}
