//! Turns the names of tasks, ports and frameworks into DNS labels, as Mesos-DNS does.

use statemachine::AgentId;

const LABEL_BYTES_MAX: usize = 63;
const NAME_BYTES_MAX: usize = 253;
/// The z-base-32 alphabet.
const HASH_DIGITS: &[u8; 32] = b"ybndrfg8ejkmcpqxot1uwisza345h769";
const HASH_LENGTH: usize = 5;

/// Converts text to one label. Dots and underscores become hyphens, and other invalid characters are dropped.
pub(super) fn label(text: &str) -> Option<String> {
    let convert = |character: char| match character {
        '.' | '_' | '-' => Some('-'),
        _ => character.is_ascii_alphanumeric().then(|| character.to_ascii_lowercase()),
    };
    let characters = text.chars().filter_map(convert).skip_while(|it| *it == '-');
    let label: String = characters.take(LABEL_BYTES_MAX).collect();
    Some(label.trim_end_matches('-').to_owned()).filter(|label| !label.is_empty())
}

/// Converts text to one label for each part between its dots.
pub(super) fn dotted(text: &str) -> Option<String> {
    let name = text.split('.').filter_map(label).collect::<Vec<_>>().join(".");
    (1..=NAME_BYTES_MAX).contains(&name.len()).then_some(name)
}

/// Returns the label of a single task, `NAME-HASH-sAGENT`, which is the same on every master.
pub(super) fn instance(name: &str, task_id: &str, agent: AgentId) -> String {
    let hash = blake3::hash(task_id.as_bytes());
    let digits = hash.as_bytes()[..HASH_LENGTH].iter();
    let hash: String = digits.map(|byte| char::from(HASH_DIGITS[usize::from(byte % 32)])).collect();
    let suffix = format!("-{hash}-s{agent}");
    format!("{}{suffix}", &name[..name.len().min(LABEL_BYTES_MAX - suffix.len())])
}

/// Reverses the order of the labels, so that the names below a name sort directly after it.
pub(super) fn reversed(name: &str) -> String {
    name.rsplit('.').collect::<Vec<_>>().join(".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_valid_labels() {
        for (text, expected) in [
            ("web.prod", Some("web-prod")),
            ("_My Task_1 (é)-", Some("mytask-1")),
            ("9lives", Some("9lives")),
            ("-._ é", None),
        ] {
            assert_eq!(label(text).as_deref(), expected, "{text}");
        }
        assert_eq!(dotted("Spark..my_job.").as_deref(), Some("spark.my-job"));
        assert_eq!(dotted(&"a.".repeat(200)), None);
    }

    #[test]
    fn long_names_are_shortened_and_instances_stay_distinct() {
        let name = label(&"a".repeat(100)).expect("a label");
        let [first, second] = ["1", "2"].map(|id| instance(&name, id, AgentId(u32::MAX)));
        assert_eq!((name.len(), first.len()), (63, 63));
        assert_ne!(first, second);
    }
}
