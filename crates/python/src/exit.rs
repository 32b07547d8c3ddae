//! Sets the exit code from an `atexit` handler, which Python itself cannot do without skipping the rest of its cleanup.

use pyo3::{ffi::Py_AtExit, prelude::*};

/// Makes the process exit with the code 1, after the interpreter has run its other handlers and closed its files.
#[pyfunction]
#[expect(unsafe_code, reason = "pyo3 has no safe form of this function")]
pub(crate) fn fail_at_exit() {
    extern "C" fn fail() {
        std::process::exit(1);
    }
    // SAFETY: this thread is attached to the interpreter, and `fail` does not call Python.
    unsafe { Py_AtExit(Some(fail)) };
}
