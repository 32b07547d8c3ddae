//! `odeon completions SHELL`, and the man pages that are shipped with a release.

use crate::{
    args::help,
    failure::{CommandFailure, CommandOutcome},
};
use clap_complete::Shell;
use std::{io::stdout, path::Path};

/// `odeon completions SHELL`
#[expect(clippy::unnecessary_wraps, reason = "as all commands")]
pub(crate) fn completions(shell: Shell) -> CommandOutcome {
    clap_complete::generate(shell, &mut help::command(), "odeon", &mut stdout());
    Ok(())
}

/// `odeon man FOLDER`
pub(crate) fn pages(folder: &Path) -> CommandOutcome {
    let written = std::fs::create_dir_all(folder).and_then(|()| clap_mangen::generate_to(help::command(), folder));
    written.map_err(|error| CommandFailure::failed(format!("man: {}: {error}", folder.display())))
}
