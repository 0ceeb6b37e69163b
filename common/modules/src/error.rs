//! Errors from loading and calling modules.

/// Maximum length of text from a module in an error.
const CAUSE_CHARS_MAX: usize = 1000;

/// A module configuration that prevents startup.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error("cannot load the module manifest {origin}: {cause}")]
    Manifest { origin: String, cause: String },
    #[error("cannot start the module supervisor")]
    Supervisor(#[from] std::io::Error),
    #[error(
        "--{flag}: '{name}' is neither built in (see --help) nor a module in --modules or --modules-dir (declared: {declared})"
    )]
    Unknown { flag: &'static str, name: String, declared: String },
    #[error("cannot start module '{name}': {cause}")]
    Start { name: String, cause: String },
    #[error("--{flag}: module '{name}' does not implement {required}")]
    WrongKind { flag: &'static str, name: String, required: &'static str },
    #[error(transparent)]
    Call(#[from] CallError),
}

impl LoadError {
    pub(crate) fn unknown<'a>(
        flag: &'static str,
        name: &str,
        declared: impl Iterator<Item = &'a str>,
    ) -> Self {
        let names: Vec<_> = declared.collect();
        let declared = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        Self::Unknown { flag, name: name.to_owned(), declared }
    }
}

/// A call that failed, timed out or returned an invalid response.
#[derive(Debug, Clone, thiserror::Error)]
#[error("module '{module}' failed in {method}: {cause}")]
pub struct CallError {
    module: String,
    method: &'static str,
    cause: String,
}

impl CallError {
    pub(crate) fn new(module: &str, method: &'static str, cause: &str) -> Self {
        let printable = cause.chars().map(|it| if it.is_control() { ' ' } else { it });
        Self { module: module.to_owned(), method, cause: printable.take(CAUSE_CHARS_MAX).collect() }
    }
}
