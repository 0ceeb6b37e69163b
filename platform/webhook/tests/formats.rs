//! What each format makes of an outage whose causes and names try to be markup.

use std::sync::Arc;

use platform_state::conditions::Code;
use platform_state::webhooks::{Format, Kind, Notification, Outage, Severity, Subscription};
use serde_json::Value;
use statemachine::Time;
use webhook::{Renderer, Request};

const MARKUP: &str =
    "```\r\nX-Actions: view, a, b\n<!channel> <https://a.test|b> @here &lt; \u{202e}";

fn outage(end: Option<Time>) -> Notification {
    let mut outage = Outage {
        number: 3,
        start: Time(1000),
        end,
        severity: Severity::Critical,
        kind: "service".into(),
        object: "/shop/db".into(),
        title: "Service /shop/db is down".into(),
        cause: MARKUP.into(),
        ..Outage::default()
    };
    for number in 0..60 {
        outage.add(&Code::SERVICE_DOWN.of(&format!("/<@{number}>"), &"é".repeat(1000)));
    }
    Notification {
        kind: if end.is_some() { Kind::OutageEnded } else { Kind::OutageBegan },
        workload: outage.object.clone(),
        summary: outage.summary().into(),
        outage: Some(Arc::new(outage)),
        ..Notification::default()
    }
}

fn render(format: Format, url: &str, notification: &Notification) -> Request {
    let subscription = &Subscription { url: url.into(), format, ..Subscription::default() };
    Renderer { webhook: "ops", subscription, leader_url: "https://m:5050", now: Time(9000) }
        .notification(notification)
}

fn json(request: &Request) -> Value {
    serde_json::from_str(request.body.as_deref().expect("a body")).expect("JSON")
}

#[test]
fn a_chat_message_has_one_code_block_one_link_and_no_mention() {
    let body = json(&render(Format::Slack, "https://a.test", &outage(None)));
    let text = body["text"].as_str().expect("a text");
    assert!((1900..=2000).contains(&text.len()), "{}", text.len());
    let text = text.strip_suffix("\n```\n<https://m:5050/#/services/shop/db|Open in Mesolith>");
    let (summary, block) = text.and_then(|it| it.split_once("\n```\n")).expect("a block");
    assert!(summary.starts_with("Service /shop/db is down. Also failing: /??0?, "), "{summary}");
    assert!(block.contains("&lt;!channel&gt;") && block.contains("&amp;lt;"), "{block}");
    for forbidden in ["`", "<", ">", "@h", "@0", "://", "\r", "\u{202e}"] {
        assert!(!summary.contains(forbidden) && !block.contains(forbidden), "{forbidden}");
    }
}

#[test]
fn ntfy_gets_causes_only_in_a_body_that_is_no_attachment() {
    let request = render(Format::Ntfy, "https://a.test/topic", &outage(None));
    let values: Vec<&str> = request.headers.iter().map(|(_, value)| value.as_str()).collect();
    let link = "https://m:5050/#/services/shop/db";
    assert_eq!(
        values,
        ["text/plain; charset=utf-8", "Mesolith: outage", "4", "rotating_light", link]
    );
    let body = request.body.expect("a body");
    assert!(body.len() <= 4096 && body.contains("<!channel>") && body.ends_with('…'), "{body}");
}

#[test]
fn an_alert_ends_with_the_labels_that_it_began_with() {
    let requests =
        [("http://a.test/am/", None), ("http://a.test/am/api/v2/alerts", Some(Time(5000)))]
            .map(|(url, end)| render(Format::Alertmanager, url, &outage(end)));
    assert!(requests.iter().all(|it| it.url == "http://a.test/am/api/v2/alerts"));
    let [began, ended] = requests.map(|request| json(&request)[0].clone());
    assert_eq!(began["labels"], ended["labels"]);
    assert_eq!(began["endsAt"], "1970-01-02T00:00:09.000Z");
    assert_eq!(ended["endsAt"], "1970-01-01T00:00:05.000Z");
}

#[test]
fn json_has_the_causes_unchanged_but_not_in_its_text() {
    let body = json(&render(Format::Json, "https://a.test", &outage(Some(Time(5000)))));
    assert!(body["text"].as_str().is_some_and(|it| it.starts_with("Resolved after 4 s: Service")));
    assert_eq!((&body["outage"]["id"], &body["outage"]["omitted"]), (&"1000-3".into(), &10.into()));
    assert_eq!(body["outage"]["problems"][0]["object"], "/<@0>");
    assert_eq!(render(Format::Heartbeat, "https://a.test", &Notification::default()).body, None);
}
