//! Turns Marathon's definitions into requests.

use anyhow::{bail, ensure};
use serde_json::Value;

use super::deploy::Submission;
use crate::resolve::workload::ServiceId;

/// Builds one request per pod and per group, and one for all apps, so that their dependencies order them.
pub(super) fn submissions(documents: Vec<Value>) -> anyhow::Result<Vec<Submission>> {
    let (mut apps, mut others, mut pending) = (Vec::new(), Vec::new(), documents);
    pending.reverse();
    while let Some(mut document) = pending.pop() {
        // Responses of Marathon wrap apps in `app` or `apps`.
        let wrapped = ["app", "apps"]
            .into_iter()
            .find(|key| document.get(key).is_some() && document.get("id").is_none());
        match (&mut document, wrapped) {
            (Value::Null, _) => {}
            (Value::Array(items), _) => pending.extend(items.drain(..).rev()),
            (Value::Object(fields), Some(key)) if fields.len() == 1 => {
                pending.extend(fields.remove(key));
            }
            (Value::Object(fields), _) if fields.contains_key("containers") => {
                others.push(single("pods", &document)?);
            }
            (Value::Object(fields), _)
                if fields.contains_key("apps") || fields.contains_key("groups") =>
            {
                others.push(single("groups", &document)?);
            }
            (Value::Object(_), _) => apps.push(document),
            _ => bail!("expected an app, a pod or a group"),
        }
    }
    if apps.len() > 1 {
        others.insert(0, Submission::new(routes::MARATHON_APPS.with(&apps.into())));
    } else if let Some(app) = apps.pop() {
        others.insert(0, single("apps", &app)?);
    }
    ensure!(!others.is_empty(), "there is no definition");
    Ok(others)
}

/// Builds the request that creates or replaces one app, pod or group.
pub(super) fn single(collection: &str, document: &Value) -> anyhow::Result<Submission> {
    let name = match &document["id"] {
        Value::Null => bail!("a definition has no id"),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let id = || name.parse::<ServiceId>().map_err(anyhow::Error::msg);
    let route = match collection {
        "groups" if name == "/" => routes::MARATHON_ROOT,
        "groups" => routes::MARATHON_GROUP.at(&id()?.0),
        "pods" => routes::MARATHON_POD.at(&id()?.0),
        _ => routes::MARATHON_APP.at(&id()?.0),
    };
    Ok(Submission { label: Some(name), ..Submission::new(route.with(document)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes(text: &str) -> Vec<String> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("written");
        let documents = crate::verbs::definitions::read(file.path()).expect("valid");
        let all = submissions(documents).expect("definitions");
        all.into_iter()
            .map(|it| it.request.target().replace("/api/workloads/marathon/", ""))
            .collect()
    }

    #[test]
    fn yaml_documents_become_one_request_per_kind() {
        assert_eq!(routes("---\r\nid: web\r\ncmd: a\r\n...\r\n"), ["apps/web"]);
        let text = "id: a\n---\nid: p\ncontainers: []\n---\nid: b\n---\nid: g\napps: []\n---\n";
        assert_eq!(routes(text), ["apps", "pods/p", "groups/g"]);
    }

    #[test]
    fn marathon_responses_are_unwrapped() {
        assert_eq!(routes(r#"{"app": {"id": "/a/b"}}"#), ["apps/a/b"]);
        assert_eq!(routes(r#"{"apps": [{"id": "a"}, {"id": "b"}]}"#), ["apps"]);
    }
}
