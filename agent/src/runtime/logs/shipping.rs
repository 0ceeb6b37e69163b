//! Sends the stored lines to the cluster's receiver. The logs are the queue, so a slow receiver delays only this reader.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_channel::Feed;
use durable_file::ChangeLog;
use network::feed::View;
use task_logs::api::{Query, Receiver, SHIPPING_KEY, Stream};
use task_logs::read::{Excerpt, Positions, Request};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::formats::Line;
use super::positions::{FILE, ShippedPositions};
use super::transport::{Delivery, Transport};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(15);
const READ_BYTES: usize = 1 << 20;
const BATCH_LINES_MAX: usize = 1000;
const BATCH_BYTES: usize = 256 << 10;
/// How long a loss is reported. The text below names it.
const LOSS_RETENTION: Duration = Duration::from_secs(3600);

/// Ships whenever the feed has a receiver.
pub(super) async fn run(root: PathBuf, hostname: String, feed: Feed) {
    let (mut views, setting) =
        (feed.subscribe(), |it: &View| it.table.get::<Receiver>(SHIPPING_KEY));
    loop {
        let receiver = setting(&views.borrow_and_update());
        let shipping = async {
            let Some(receiver) = &receiver else { return std::future::pending().await };
            let transport = Transport::new(receiver, &hostname);
            Shipper { transport, feed: &feed, problem: None, loss: None, file: None }
                .run(&root, receiver)
                .await;
        };
        let changed = async { views.wait_for(|view| setting(view) != receiver).await.is_ok() };
        tokio::select! {
            () = Box::pin(shipping) => return,
            is_open = changed => if !is_open { return },
        }
    }
}

struct Shipper<'a> {
    transport: Transport,
    feed: &'a Feed,
    /// The last report, which is empty if all is well.
    problem: Option<String>,
    loss: Option<(Instant, String)>,
    /// The writer of the positions, from the first write on.
    file: Option<ChangeLog<ShippedPositions>>,
}

impl Shipper<'_> {
    async fn run(mut self, root: &Path, receiver: &Receiver) {
        let saved = tokio::fs::read(root.join(FILE)).await.unwrap_or_default();
        let saved = ShippedPositions::decode(&saved).filter(|it| it.since == Some(receiver.since));
        let mut request = Request {
            framework: receiver.framework.clone(),
            query: Query {
                workloads: vec!["/".into(), "*".into()],
                streams: Stream::ALL.into(),
                since: Some(receiver.since),
                ..Query::default()
            },
            positions: saved.map_or_default(|it| it.positions),
            bytes_max: READ_BYTES,
            ..Request::default()
        };
        self.report(None);
        loop {
            let result = self.ship(root, &mut request).await;
            self.report(
                result.as_ref().err().map(|it| format!("cannot use {}: {it}", root.display())),
            );
            if !matches!(result, Ok(true)) {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Sends the next lines of each log, and returns whether more are ready.
    async fn ship(&mut self, root: &Path, request: &mut Request) -> io::Result<bool> {
        let (own, directory) = (request.clone(), root.to_owned());
        let excerpts = spawn_blocking(move || own.read(&directory)).await??;
        self.send_all(&excerpts).await;
        let positions: Positions = excerpts.iter().map(|it| (it.log.clone(), it.end)).collect();
        if positions != request.positions {
            request.positions.clone_from(&positions);
            let shipped = ShippedPositions { since: request.query.since, positions };
            let mut file = self.file.take().unwrap_or_else(|| ChangeLog::new(root.join(FILE)));
            let (result, file) = spawn_blocking(move || (file.store(shipped), file)).await?;
            self.file = Some(file);
            result?;
        }
        Ok(excerpts.iter().any(|excerpt| excerpt.paused_at.is_some()))
    }

    async fn send_all(&mut self, excerpts: &[Excerpt]) {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for Excerpt { log, entries, missed_bytes, deleted_until, .. } in excerpts {
            if *missed_bytes > 0 || deleted_until.is_some() {
                let cause = format!("{log} was written faster than it was received");
                self.loss = Some((Instant::now(), cause));
            }
            for (_, entry) in entries {
                for (number, text) in (0..).zip(entry.text.split_terminator('\n')) {
                    batch.push(Line { entry, number, text });
                    bytes += text.len();
                    if batch.len() == BATCH_LINES_MAX || bytes >= BATCH_BYTES {
                        self.send(&std::mem::take(&mut batch)).await;
                        bytes = 0;
                    }
                }
            }
        }
        if !batch.is_empty() {
            self.send(&batch).await;
        }
    }

    /// Repeats a batch until the receiver accepts it, or rejects it for good.
    async fn send(&mut self, batch: &[Line<'_>]) {
        let mut delay = POLL_INTERVAL;
        loop {
            match self.transport.send(batch).await {
                Ok(Delivery::Accepted) => return,
                Ok(Delivery::Rejected(cause)) => {
                    self.loss = Some((Instant::now(), cause));
                    return;
                }
                Err(cause) => self.report(Some(format!("cannot send lines: {cause}"))),
            }
            sleep(delay).await;
            delay = RETRY_DELAY_MAX.min(delay * 2);
        }
    }

    fn report(&mut self, failure: Option<String>) {
        if self.transport.take_interruption() {
            let cause = "any that were in transit when the connection to the receiver broke";
            self.loss = Some((Instant::now(), cause.into()));
        }
        let loss = self.loss.as_ref().filter(|(at, _)| at.elapsed() < LOSS_RETENTION);
        let loss = loss.map(|(_, cause)| format!("lines were lost within the last hour: {cause}"));
        let problem = failure.or(loss).unwrap_or_default();
        if self.problem.as_ref() != Some(&problem) {
            if !problem.is_empty() {
                tracing::warn!("log shipping: {problem}");
            }
            self.feed.report(|all| &mut all.log_shipping, &problem);
            self.problem = Some(problem);
        }
    }
}
