//! Records the panics of a run. Tasks and actors catch their own panics, so the run would otherwise continue without noticing them.

use std::{
    cell::RefCell,
    panic::{self, AssertUnwindSafe},
    sync::Once,
};

thread_local! {
    /// The first panic on this thread since the last check.
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs a closure on this thread. Any panic becomes an error, even if other code caught it.
///
/// # Errors
/// Returns the message of the first panic.
pub fn watch<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            // The variable is unavailable while a thread exits, and is not read again.
            let _ = FIRST.try_with(|first| {
                if let Ok(mut first) = first.try_borrow_mut() {
                    first.get_or_insert_with(|| info.to_string());
                }
            });
            before(info);
        }));
    });
    FIRST.take();
    let outcome = panic::catch_unwind(AssertUnwindSafe(run));
    match (outcome, FIRST.take()) {
        (Ok(outcome), None) => Ok(outcome),
        (_, first) => Err(first.unwrap_or_else(|| "a panic".to_owned())),
    }
}
