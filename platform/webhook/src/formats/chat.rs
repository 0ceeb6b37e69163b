//! The messages for people: those of Slack-compatible chat servers, and those of ntfy.

use platform_state::webhooks::{Kind, Notification, Severity};
use serde_json::{Value, json};

use super::{Renderer, causes, line};
use crate::Request;

/// The size of a message's whole text. Discord rejects more than 2,000 characters, and ntfy makes 4,096 bytes an attachment.
const TEXT_BYTES_MAX: usize = 2000;
const SUMMARY_BYTES_MAX: usize = 700;
/// A longer link is replaced by that of the first page.
const LINK_BYTES_MAX: usize = 700;
/// The size of the markup around the causes and the link.
const MARKUP_BYTES: usize = 40;

/// Returns the summary and the lines of the causes, encoded and within `bytes`. An outage's end does not repeat its causes.
fn text(notification: &Notification, encode: fn(&str) -> String, bytes: usize) -> (String, String) {
    let lines = match &notification.outage {
        Some(outage) if outage.end.is_some() => Vec::new(),
        Some(outage) => causes(outage),
        None => notification.message.iter().map(|message| line(message)).collect(),
    };
    let summary = truncated(encode(&line(&notification.summary)), SUMMARY_BYTES_MAX);
    let details = truncated(encode(&lines.join("\n")), bytes - summary.len());
    (summary, details)
}

fn truncated(mut text: String, bytes: usize) -> String {
    if text.len() > bytes {
        let end = (0..=bytes - '…'.len_utf8()).rfind(|at| text.is_char_boundary(*at));
        text.truncate(end.unwrap_or(0));
        text.push('…');
    }
    text
}

/// Mattermost and others ignore Slack's switches, and always interpret Markdown and mentions. Causes therefore go into a code block.
pub(super) fn slack(renderer: &Renderer<'_>, notification: &Notification) -> Value {
    let link =
        Some(escaped(&renderer.link_of(notification))).filter(|it| it.len() <= LINK_BYTES_MAX);
    let link = link.unwrap_or_else(|| truncated(escaped(&renderer.link("")), LINK_BYTES_MAX));
    let (summary, details) = text(notification, inert, TEXT_BYTES_MAX - MARKUP_BYTES - link.len());
    let block = if details.is_empty() { details } else { format!("```\n{details}\n```\n") };
    json!({
        "text": format!("{summary}\n{block}<{link}|Open in Mesolith>"),
        "parse": "none",
        "link_names": false,
        "unfurl_links": false,
        "unfurl_media": false,
    })
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Keeps text inside its code block, and breaks mentions and URLs with a space of zero width.
fn inert(text: &str) -> String {
    escaped(text).replace('`', "'").replace('@', "@\u{200b}").replace("://", ":\u{200b}//")
}

/// Only fixed words and the link are headers, because ntfy decodes those and takes actions from them.
pub(super) fn ntfy(renderer: &Renderer<'_>, notification: &Notification) -> Request {
    let severity = notification.outage.as_ref().map(|outage| outage.severity);
    let (title, priority, tag) = match notification.kind {
        Kind::OutageBegan if severity == Some(Severity::Critical) => {
            ("outage", 4, "rotating_light")
        }
        Kind::DataLost => ("data lost", 4, "rotating_light"),
        Kind::OutageEnded | Kind::ConditionEnded => ("resolved", 3, "white_check_mark"),
        Kind::RunSucceeded => ("success", 3, "white_check_mark"),
        Kind::Test => ("test", 3, "bell"),
        _ => ("warning", 3, "warning"),
    };
    let (summary, details) = text(notification, str::to_owned, TEXT_BYTES_MAX - MARKUP_BYTES);
    Request {
        url: renderer.subscription.url.to_string(),
        headers: vec![
            ("content-type", "text/plain; charset=utf-8".into()),
            ("x-title", format!("Mesolith: {title}")),
            ("x-priority", priority.to_string()),
            ("x-tags", tag.into()),
            ("x-click", renderer.link_of(notification)),
        ],
        body: Some(format!("{summary}\n{details}").trim_end().to_owned()),
    }
}
