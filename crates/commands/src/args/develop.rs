//! The arguments of `odeon new` and `odeon dev`.

use clap::Args;
use std::path::PathBuf;

/// `odeon new`
#[derive(Debug, Args)]
pub(crate) struct NewArgs {
    /// The project's name, or the path of its new directory.
    ///
    /// The project's `README.md` has the commands that test and run it.
    pub(crate) name: PathBuf,
    /// Create a Python project with FastAPI instead of a Rust crate.
    ///
    /// The project works with uv or pip, and needs Odeon's package to be installed first. pip ignores the project's `[tool.uv.sources]`,
    /// and uses the Odeon that is installed in the virtualenv.
    #[arg(long)]
    pub(crate) python: bool,
    /// The path of a clone of Odeon, the URL of its Git repository, or with --python a wheel. By default, the project depends on
    /// the source that this program was built or installed from.
    ///
    /// A wheel can be a path or a URL. Before you share the project, make sure that your colleagues can reach its source of Odeon.
    #[arg(long, value_name = "SOURCE")]
    pub(crate) odeon: Option<String>,
}

/// `odeon dev`
#[derive(Debug, Args)]
pub(crate) struct DevArgs {
    /// The number of hosts. They are named h1, h2 and so on.
    ///
    /// You can add hosts to an earlier run, but fewer hosts need --fresh. If your program's port is in use on a host's address, the host
    /// warns and takes a free one.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=50))]
    pub(crate) hosts: u8,
    /// A capability of all hosts, or of one host, as in `h1:archive=true`.
    #[arg(long, value_name = "[HOST:]K=V")]
    pub(crate) capability: Vec<String>,
    /// The workers' executables or Python scripts. Omit them if you want to use `odeon deploy`.
    pub(crate) paths: Vec<String>,
    /// Deploy the programs again whenever their code changes, and keep the states.
    ///
    /// A path can then also be the folder of a crate or of a Python project. The default is the current folder.
    /// Each program is deployed under the name of its folder or file.
    ///
    /// A crate is built with `cargo build`, which has to produce one executable. A Python project is packed without its dependencies. The
    /// folder and its path dependencies are watched. An executable is not built, and only that file is watched.
    ///
    /// A change to `Cargo.lock`, `uv.lock`, `requirements.txt`, or a file with the extension rs, py, toml, yaml, yml, html, css, js, svg,
    /// jinja, j2, sql or proto begins a deployment, which includes all other files. Hidden files, virtualenvs, `target` and `node_modules`
    /// are not watched, and a scan ends after 20,000 entries.
    ///
    /// After a refused deployment, the command prints a `deploy` command to which you can add a flag.
    #[arg(long, conflicts_with_all = ["kill", "restart"])]
    pub(crate) reload: bool,
    /// Discard the states and deployments that earlier runs in this working directory have left.
    ///
    /// Each working directory has a folder `~/.local/state/odeon/dev-HASH`, whose link `project` leads back to it.
    /// `~/.local/state/odeon/dev` links to the folder of the latest run.
    #[arg(long, conflicts_with_all = ["kill", "restart"])]
    pub(crate) fresh: bool,
    /// Kill this host of the `odeon dev` that is running in another terminal, to simulate a crash.
    #[arg(long, value_name = "HOST", conflicts_with_all = ["hosts", "capability", "paths", "restart"])]
    pub(crate) kill: Option<String>,
    /// Restart this host of the `odeon dev` that is running in another terminal. The host keeps its data.
    #[arg(long, value_name = "HOST", conflicts_with_all = ["hosts", "capability", "paths"])]
    pub(crate) restart: Option<String>,
}
