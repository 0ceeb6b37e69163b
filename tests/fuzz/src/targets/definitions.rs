//! Definitions of services and jobs in the typed format, and requests to the APIs of Marathon and Chronos.
//!
//! The first line is `service`, `job`, or an API with a method and a path. The rest is the body.

use scheduler_admission::{Reader, Request};

use crate::cluster::{admit, typed_source};
use crate::seeds::{self, Seeds};

pub(super) fn run(input: &[u8]) -> bool {
    let input = String::from_utf8_lossy(input);
    let (head, body) = input.split_once('\n').unwrap_or((&input, ""));
    let Ok(body) = Request::parse_body(body.as_bytes()) else { return false };
    let admitted = admit(|reader| match head.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["service"] => {
            let service = reader.service(serde_json::from_value(body).ok()?, typed_source())?;
            let _ = marathon::document(&service.id, &service.spec);
            Some(())
        }
        ["job"] => {
            let (name, spec) = reader.job(serde_json::from_value(body).ok()?, typed_source())?;
            let _ = chronos::document(&name, &spec);
            Some(())
        }
        [api, method, target] => {
            let (path, query) = target.split_once('?').unwrap_or((target, ""));
            let query = query.split('&').filter_map(|pair| pair.split_once('='));
            let query = query.map(|(key, value)| (key.into(), value.into())).collect();
            let (method, path) = (method.into(), path.into());
            let request = Request { method, path, query, body, ..Request::default() };
            is_accepted(reader, api, &request).then_some(())
        }
        _ => None,
    });
    admitted.is_some()
}

fn is_accepted(reader: &mut Reader<'_>, api: &str, request: &Request) -> bool {
    match (api, request.method.as_str()) {
        ("marathon", "GET") => marathon::api::read(reader.context, request).status == 200,
        ("marathon", _) => marathon::api::translate(reader, request).is_ok(),
        ("chronos", "GET") => chronos::api::read(reader.context, request).status == 200,
        ("chronos", _) => chronos::api::translate(reader, request).is_ok(),
        _ => false,
    }
}

pub(super) fn seeds() -> Seeds {
    seeds::read("tests/fuzz/definitions.txt").split("\n\n").map(Vec::from).collect()
}
