//! Parses legacy schema 1 manifests, which list layers newest first, each with its runtime config.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde_json::Value;

use super::Runtime;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Description {
    fs_layers: Vec<Layer>,
    history: Vec<Step>,
}

#[derive(Debug, Deserialize)]
struct Layer {
    #[serde(rename = "blobSum")]
    digest: String,
}

#[derive(Debug, Deserialize)]
struct Step {
    #[serde(rename = "v1Compatibility")]
    text: String,
}

impl Description {
    /// Returns the digests of the compressed layers, lowest first. Steps that change no file share one empty layer.
    pub(super) fn layers(&self) -> Vec<String> {
        self.fs_layers.iter().rev().map(|layer| layer.digest.clone()).collect()
    }

    pub(super) fn runtime(&self) -> serde_json::Result<Runtime> {
        #[derive(Deserialize)]
        struct Newest {
            config: Option<Runtime>,
        }
        let Some(newest) = self.history.first() else { return Ok(Runtime::default()) };
        let newest: Newest = serde_json::from_str(&newest.text)?;
        Ok(newest.config.unwrap_or_default())
    }
}

/// Returns the manifest without its signatures, which is what its digest covers. The signatures are not verified.
pub(super) fn signed(text: &[u8]) -> Option<Vec<u8>> {
    let decode = |text: &Value| BASE64_URL_SAFE_NO_PAD.decode(text.as_str()?).ok();
    let manifest: Value = serde_json::from_slice(text).ok()?;
    let protected = decode(&manifest["signatures"][0]["protected"])?;
    let protected: Value = serde_json::from_slice(&protected).ok()?;
    let length = usize::try_from(protected["formatLength"].as_u64()?).ok()?;
    Some([text.get(..length)?, &decode(&protected["formatTail"])?].concat())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn layers_are_listed_newest_first() {
        let text = json!({
            "schemaVersion": 1,
            "fsLayers": [{ "blobSum": "sha256:b" }, { "blobSum": "sha256:a" }],
            "history": [
                { "v1Compatibility": r#"{"id":"2","config":{"Cmd":["b"],"Env":null}}"# },
                { "v1Compatibility": r#"{"id":"1","config":{"Cmd":["a"]}}"# },
            ],
        });
        let description: Description = serde_json::from_value(text).expect("a description");
        assert_eq!(description.layers(), ["sha256:a", "sha256:b"]);
        assert_eq!(description.runtime().expect("JSON").cmd, ["b"]);
    }

    #[test]
    fn signatures_are_stripped() {
        let plain = "{\n   \"name\": \"a\"\n}";
        let protected = json!({ "formatLength": plain.len() - 2, "formatTail": "Cn0" }).to_string();
        let protected = BASE64_URL_SAFE_NO_PAD.encode(protected);
        let manifest =
            plain.replace("\n}", &format!(",\"signatures\":[{{\"protected\":\"{protected}\"}}]}}"));
        assert_eq!(signed(manifest.as_bytes()).as_deref(), Some(plain.as_bytes()));
        for text in ["", "{}", r#"{"signatures":[{"protected":"e30"}]}"#] {
            assert_eq!(signed(text.as_bytes()), None);
        }
    }
}
