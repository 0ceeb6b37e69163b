//! Passes a request to the routes of its API.

use scheduler_admission::{Context, Error, Intent, Reader, Request, Response, StatedOrigin};

use crate::handlers::{self, Handler};

/// An API of the built-in scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Api {
    /// The typed API.
    Workloads,
    Marathon,
    Chronos,
}

impl Api {
    /// Moves a request below `mesolith`, a prefix in the APIs of Marathon and Chronos, to the typed API.
    pub fn resolve(self, request: Request) -> (Self, Request) {
        let path = match (self, request.method.as_str(), &request.segments()[..]) {
            (Self::Chronos, "PUT" | "POST", ["mesolith", "jobs"]) => {
                let (method, path) = ("PUT".into(), "chronos/jobs".into());
                return (Self::Workloads, Request { method, path, ..request });
            }
            (Self::Marathon | Self::Chronos, _, ["mesolith", rest @ ..]) => rest.join("/"),
            _ => return (self, request),
        };
        (Self::Workloads, Request { path, ..request })
    }

    /// Renders an error as the API's clients expect it.
    pub fn error(self, error: Error) -> Response {
        if self == Self::Chronos { chronos::api::error(&error) } else { error.into() }
    }

    pub(crate) fn translate(
        self,
        reader: &mut Reader<'_>,
        request: &Request,
    ) -> Result<Intent, Error> {
        match self {
            Self::Marathon => marathon::api::translate(reader, request),
            Self::Chronos => chronos::api::translate(reader, request),
            Self::Workloads => match handlers::find(reader.context, &request.method, request)? {
                (Handler::Change(translate), parameter) => {
                    reader.origin = stated_origin(request)?;
                    translate(reader, request, &parameter)
                }
                (Handler::Read(_), _) => Err(Error::MethodNotAllowed),
            },
        }
    }
}

/// Reads the parameter `origin`. It applies to all definitions of the request.
fn stated_origin(request: &Request) -> Result<StatedOrigin, Error> {
    match request.parameters("origin").last() {
        Some("compose") => Ok(StatedOrigin::Compose),
        Some(_) => Err(Error::BadRequest("Invalid parameter 'origin': expected 'compose'".into())),
        None => Ok(StatedOrigin::Nothing),
    }
}

/// Responds to a GET.
pub fn read(context: Context<'_>, api: Api, request: Request) -> Response {
    match api.resolve(request) {
        (Api::Marathon, request) => marathon::api::read(context, &request),
        (Api::Chronos, request) => chronos::api::read(context, &request),
        (Api::Workloads, request) => {
            let response = handlers::find(context, "GET", &request).and_then(|found| match found {
                (Handler::Read(read), parameter) => read(context, &request, &parameter),
                (Handler::Change(_), _) => Err(Error::MethodNotAllowed),
            });
            response.unwrap_or_else(Response::from)
        }
    }
}
