//! Lets Python wait for a Rust future, on an event loop or by blocking its thread.

use crate::{errors::exception, fork::ProcessLocal};
use odeon::dynamic::{DynamicSystem, Scope};
use parking_lot::Mutex;
use pyo3::{IntoPyObjectExt, exceptions::PyRuntimeError, prelude::*};
use rustix::event::{EventfdFlags, eventfd};
use std::{
    collections::BTreeSet,
    io, mem,
    os::fd::{AsRawFd, OwnedFd},
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
    time::Duration,
};
use tokio::runtime::Handle;

/// How often a blocking call checks for signals such as Ctrl-C.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(50);

/// A descriptor that becomes readable when Rust wakes something that an event loop waits for.
#[pyclass(frozen)]
pub(crate) struct Doorbell(Arc<Woken>);

struct Woken {
    descriptor: OwnedFd,
    tokens: Mutex<BTreeSet<u64>>,
}

#[pymethods]
impl Doorbell {
    #[new]
    fn new() -> io::Result<Self> {
        let descriptor = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        Ok(Self(Arc::new(Woken { descriptor, tokens: Mutex::default() })))
    }

    fn fileno(&self) -> i32 {
        self.0.descriptor.as_raw_fd()
    }

    /// Returns the tokens that were woken since the last call.
    fn take(&self) -> Vec<u64> {
        // It fails if the bell has not rung, and there may be tokens even so.
        let _ = rustix::io::read(&self.0.descriptor, &mut [0; 8]);
        let tokens = mem::take(&mut *self.0.tokens.lock());
        Vec::from_iter(tokens)
    }
}

impl Doorbell {
    pub(crate) fn waker(&self, token: u64) -> Waker {
        Arc::new(TokenWaker(self.0.clone(), token)).into()
    }
}

struct TokenWaker(Arc<Woken>, u64);

impl Wake for TokenWaker {
    fn wake(self: Arc<Self>) {
        let mut tokens = self.0.tokens.lock();
        if tokens.insert(self.1) && tokens.len() == 1 {
            drop(tokens);
            // It fails only if the counter is full, and the descriptor is readable then.
            let _ = rustix::io::write(&self.0.descriptor, &1_u64.to_ne_bytes());
        }
    }
}

struct ThreadWaker(Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

type Finish = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>>>;
type Pending = Pin<Box<dyn Future<Output = Finish> + Send>>;

/// A Rust future. It does nothing until it is polled.
#[pyclass(frozen)]
pub(crate) struct Operation(ProcessLocal<(Option<Handle>, Mutex<Option<Pending>>)>);

impl Operation {
    /// Wraps a future of this system, or one that needs no tokio runtime.
    pub(crate) fn new<T>(
        system: Option<&DynamicSystem>,
        future: impl Future<Output = odeon::Result<T>> + Send + 'static,
    ) -> Self
    where
        T: for<'py> IntoPyObject<'py> + 'static,
    {
        Self::converting(system, future, |py, value| value.into_py_any(py))
    }

    /// Does the same as [`Self::new`] for a future that cannot fail and has no result.
    pub(crate) fn until(system: Option<&DynamicSystem>, future: impl Future<Output = ()> + Send + 'static) -> Self {
        Self::new(system, async {
            future.await;
            Ok(())
        })
    }

    /// Does the same as [`Self::new`], and converts the result with a function that needs the interpreter.
    pub(crate) fn converting<T: 'static>(
        system: Option<&DynamicSystem>,
        future: impl Future<Output = odeon::Result<T>> + Send + 'static,
        convert: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> Self {
        let pending: Pending = Box::pin(async {
            let result = future.await;
            Box::new(|py: Python<'_>| convert(py, result.map_err(exception)?)) as Finish
        });
        Self(ProcessLocal::new((system.map(|system| system.tokio().clone()), Mutex::new(Some(pending)))))
    }

    fn poll_with(&self, py: Python<'_>, waker: &Waker) -> PyResult<Option<Py<PyAny>>> {
        let (tokio, place) = self.0.get()?;
        let mut future = place.lock().take().ok_or_else(|| PyRuntimeError::new_err("the operation has finished"))?;
        let entered = tokio.as_ref().map(Handle::enter);
        let polled = catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(&mut Context::from_waker(waker))));
        drop(entered);
        match polled {
            Ok(Poll::Ready(finish)) => finish(py).map(Some),
            Ok(Poll::Pending) => {
                *place.lock() = Some(future);
                Ok(None)
            }
            // The test kit reports its failures by panicking.
            Err(panic) => Err(PyRuntimeError::new_err(panic.downcast().map_or("a panic".to_owned(), |text| *text))),
        }
    }
}

#[pymethods]
impl Operation {
    /// Returns the result in a tuple. Otherwise the doorbell will ring with this token.
    fn poll(&self, py: Python<'_>, bell: &Doorbell, token: u64) -> PyResult<Option<(Py<PyAny>,)>> {
        Ok(self.poll_with(py, &bell.waker(token))?.map(|result| (result,)))
    }

    fn block(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let waker = Arc::new(ThreadWaker(thread::current())).into();
        Scope::check_lease(false).map_err(exception)?;
        loop {
            if let Some(result) = self.poll_with(py, &waker)? {
                return Ok(result);
            }
            py.detach(|| thread::park_timeout(SIGNAL_INTERVAL));
            py.check_signals()
                .and_then(|()| Scope::check_lease(true).map_err(exception))
                .inspect_err(|_| self.cancel())?;
        }
    }

    fn cancel(&self) {
        drop(self.0.own().and_then(|(_, future)| future.lock().take()));
    }
}
