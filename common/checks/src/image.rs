//! The digest of a task's image, in the labels of its status updates.

use protocol::v1::{Label, TaskStatus};

const LABEL: &str = "mesolith.image.digest";
const SHA256_DIGITS: usize = 64;

/// Adds the digest that the name of the task's image resolved to.
pub fn attach_image_digest(status: &mut TaskStatus, digest: &str) {
    let label = Label { key: LABEL.to_owned(), value: Some(digest.to_owned()) };
    status.labels.get_or_insert_default().labels.push(label);
}

/// Returns the digest of a status update, if it has a valid one.
pub fn image_digest(status: &TaskStatus) -> Option<&str> {
    let digest = status.labels.as_ref()?.labels.iter().find(|it| it.key == LABEL)?.value();
    let digits = digest.strip_prefix("sha256:")?;
    (digits.len() == SHA256_DIGITS && digits.bytes().all(|it| it.is_ascii_hexdigit()))
        .then_some(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_digest_is_read() {
        let valid = format!("sha256:{}", "0f".repeat(32));
        for (digest, is_read) in [(&*valid, true), ("sha256:0f", false), (&valid[7..], false)] {
            let mut status = TaskStatus::default();
            attach_image_digest(&mut status, digest);
            assert_eq!(image_digest(&status), is_read.then_some(digest));
        }
    }
}
