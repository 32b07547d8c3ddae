//! A single-threaded runtime that lends its thread to other jobs between two turns of its tasks.
//!
//! The router uses it. Actors that are embedded in the agent's process run on the router's thread, where their messages arrive, so no other
//! thread has to wake up. They cannot run in a task, because a blocking handler would block the whole runtime. Between two turns no thread
//! owns the runtime, so another thread can take it over.
//!
//! - **LD-1.** Only one thread drives the runtime at a time.
//! - **LD-2.** A thread exits only after its successor is running or the runtime has stopped. A job cannot make it exit.

use crate::busy_poll;
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    fmt, io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};
use tokio::{
    runtime::{Handle, Runtime},
    sync::Notify,
};

/// A job that borrows the runtime's thread.
pub type ThreadJob = Arc<dyn Fn() + Send + Sync>;

/// See the module documentation. Clones share the same runtime.
#[derive(Clone)]
pub struct LendingRuntime(Arc<LendingInner>);

struct LendingInner {
    name: &'static str,
    handle: Handle,
    /// Locked by the thread that drives the runtime. `None` once the runtime has stopped.
    runtime: Mutex<Option<Runtime>>,
    /// The queued jobs, without duplicates. `None` once the runtime has been asked to stop.
    jobs: Mutex<Option<VecDeque<ThreadJob>>>,
    jobs_changed: Notify,
    /// The number of threads that have started to drive the runtime. Only the latest one keeps running.
    threads: AtomicU64,
}

impl fmt::Debug for LendingRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LendingRuntime").field(&self.0.name).finish()
    }
}

impl LendingRuntime {
    /// Starts a [`busy_poll::runtime`] on a thread of that name. It runs until [`LendingRuntime::stop`].
    ///
    /// # Errors
    /// Fails if the operating system cannot provide the resources.
    pub fn start(name: &'static str) -> io::Result<Self> {
        let runtime = busy_poll::runtime()?;
        let lending = Self(Arc::new(LendingInner {
            name,
            handle: runtime.handle().clone(),
            runtime: Mutex::new(Some(runtime)),
            jobs: Mutex::new(Some(VecDeque::new())),
            jobs_changed: Notify::new(),
            threads: AtomicU64::new(0),
        }));
        lending.replace_thread().inspect_err(|_| lending.0.shut_down())?;
        Ok(lending)
    }

    /// Returns the handle for spawning tasks.
    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.0.handle
    }

    /// Runs the job on the runtime's thread after the ready tasks have had a turn. No task runs during the job.
    pub fn lend(&self, job: &ThreadJob) {
        if let Some(jobs) = &mut *self.0.jobs.lock()
            && !jobs.iter().any(|queued| Arc::ptr_eq(queued, job))
        {
            jobs.push_back(job.clone());
            self.0.jobs_changed.notify_one();
        }
    }

    /// Starts a new thread to drive the runtime. Call this when a job blocks the current thread.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub fn replace_thread(&self) -> io::Result<()> {
        let inner = self.0.clone();
        thread::Builder::new().name(self.0.name.to_owned()).spawn(move || inner.drive()).map(drop)
    }

    /// Stops the runtime and its tasks. Jobs that have not started are dropped.
    pub fn stop(&self) {
        let jobs = self.0.jobs.lock().take();
        self.0.jobs_changed.notify_one();
        drop(jobs);
    }
}

impl LendingInner {
    fn drive(&self) {
        let number = self.threads.fetch_add(1, Ordering::SeqCst) + 1;
        while self.threads.load(Ordering::SeqCst) == number {
            let job = self.runtime.lock().as_ref().and_then(|runtime| runtime.block_on(self.next_job()));
            let Some(job) = job else { return self.shut_down() };
            // The panic hook has already reported the panic.
            let _ = catch_unwind(AssertUnwindSafe(&*job));
        }
    }

    /// Returns `None` once the runtime has been asked to stop.
    async fn next_job(&self) -> Option<ThreadJob> {
        loop {
            let job = self.jobs.lock().as_mut()?.pop_front();
            if job.is_some() {
                return job;
            }
            self.jobs_changed.notified().await;
        }
    }

    fn shut_down(&self) {
        // Dropping the tasks closes their links, so the processes see the end of the stream.
        let runtime = self.runtime.lock().take();
        runtime.into_iter().for_each(Runtime::shutdown_background);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        sync::mpsc::{self, RecvTimeoutError},
        time::Duration,
    };

    const LONG: Duration = Duration::from_secs(30);

    fn thread_of_tasks(lending: &LendingRuntime) -> mpsc::Receiver<thread::ThreadId> {
        let (sender, receiver) = mpsc::channel();
        lending.handle().spawn(async move { sender.send(thread::current().id()) });
        receiver
    }

    #[test]
    fn runtime_survives_panicking_and_blocking_jobs_until_stopped() {
        let lending = LendingRuntime::start("test-lending").unwrap();
        let first = thread_of_tasks(&lending).recv_timeout(LONG).unwrap();
        let panics: ThreadJob = Arc::new(|| panic!("on purpose"));
        lending.lend(&panics);
        let (begin, begun) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let released = Mutex::new(released);
        let job: ThreadJob = Arc::new(move || {
            begin.send(thread::current().id()).unwrap();
            released.lock().recv().unwrap_err();
        });
        lending.lend(&job);
        assert_eq!(begun.recv_timeout(LONG), Ok(first));
        let waiting = thread_of_tasks(&lending);
        lending.replace_thread().unwrap();
        assert_ne!(waiting.recv_timeout(LONG).unwrap(), first);
        drop((release, job));
        assert_eq!(begun.recv_timeout(LONG), Err(RecvTimeoutError::Disconnected), "the job has ended");
        let (held, dropped) = mpsc::channel::<()>();
        lending.handle().spawn(async move {
            let _held = held;
            std::future::pending::<()>().await;
        });
        lending.stop();
        assert_eq!(dropped.recv_timeout(LONG), Err(RecvTimeoutError::Disconnected));
    }
}
