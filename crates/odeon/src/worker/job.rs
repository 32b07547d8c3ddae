//! Runs a worker whose work has an end, such as an import or a crawl.

use super::Worker;
use crate::{error::Result, runtime::system::System};
use std::{
    io::Write,
    path::PathBuf,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// The exit code that shells use for a program that Ctrl-C has ended.
const EXIT_INTERRUPTED: u8 = 130;

impl Worker {
    /// Runs the worker together with a job, and returns the exit code for `main`. The job takes the place of [`Worker::serve`].
    ///
    /// A standalone program stops its actors and exits when the job ends. The exit code is 0 if the job has succeeded, 1 if it has failed,
    /// and 130 if a signal has interrupted it. An error is printed to standard error.
    ///
    /// Under an agent, the outcome is logged and the worker keeps running, because other hosts may need its actors and the agent would
    /// restart it. The job runs once in each worker, so it must be safe to run several times and concurrently.
    ///
    /// If the job panics, the program exits with 1, and an agent restarts it. Under an agent, the log has `the job has finished` or
    /// `the job has failed`, and a worker that a signal stops exits with 0. Wrap your own errors with [`Error::other`](crate::Error::other).
    ///
    /// # Jobs on several hosts
    ///
    /// Let a durable actor keep the progress, and let the job wait for that actor with a retried ask. If the actor's host is lost, the ask of
    /// another host starts the actor again. For long work, the handler should [reply later](crate::Context::reply_later) and continue in further
    /// messages, so that the progress is saved on the way.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use odeon::prelude::*;
    /// # #[message(idempotent)] pub struct Import;
    /// # #[derive(Default)] pub struct Importer;
    /// # #[actor("shop.importer")] impl Importer { fn import(&mut self, _: Import) {} }
    ///
    /// fn main() -> std::process::ExitCode {
    ///     odeon::worker![Importer].run_job(|system| async move {
    ///         system.named::<Importer>("prices").ask(Import).retry().timeout(Duration::MAX).await
    ///     })
    /// }
    /// ```
    #[must_use = "return the exit code from `main`"]
    pub fn run_job<F, J>(self, job: J) -> ExitCode
    where
        J: FnOnce(System) -> F + Send + 'static,
        F: Future<Output = Result> + Send + 'static,
    {
        let is_under_agent = Self::is_under_agent();
        let has_ended = Arc::new(AtomicBool::new(false));
        let ended = has_ended.clone();
        let worker = self.serve(move |system| async move {
            let outcome = tokio::select! {
                // The job's asks fail while the system stops, which is not a failure of the job.
                biased;
                () = system.stopping() => return Ok(()),
                outcome = job(system.clone()) => outcome,
            };
            ended.store(true, Ordering::Release);
            if !is_under_agent {
                return outcome;
            }
            match outcome {
                Ok(()) => tracing::info!("the job has finished"),
                Err(error) => tracing::error!("the job has failed: {error}"),
            }
            system.stopping().await;
            Ok(())
        });
        match worker.run() {
            Ok(()) if is_under_agent || has_ended.load(Ordering::Acquire) => ExitCode::SUCCESS,
            Ok(()) => ExitCode::from(EXIT_INTERRUPTED),
            Err(error) => {
                let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
                drop(writeln!(std::io::stderr(), "{}: {error}", program.file_name().unwrap_or_default().display()));
                ExitCode::FAILURE
            }
        }
    }
}
