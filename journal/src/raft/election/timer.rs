//! The rules for when a member campaigns and when it considers a vote request. Time is a parameter.

use std::time::{Duration, Instant};

use crate::types::lease::VOTE_GUARD;
use crate::types::raft::Vote;

/// Delay between successive candidates: long enough for an election on a fast network and disk.
const STAGGER: Duration = Duration::from_millis(15);
/// Time allowed for an election in progress, before latency, jitter and backoff are added.
const ROUND: Duration = Duration::from_millis(300);
/// Failed elections double the time allowed up to this many times.
const DOUBLINGS_MAX: u32 = 3;
/// Bounds of the interval between pre-votes.
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(500));

/// Measured delays, which extend the timeouts.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Latency {
    pub(super) disk: Duration,
    pub(super) network: Duration,
}

#[derive(Debug)]
pub(super) struct ElectionTimer {
    timeout: (Duration, Duration),
    /// Random, from 0 to 1.
    jitter: f64,
    pub(super) latency: Latency,
    /// The last message from a leader, or this member's start.
    pub(super) contact: Instant,
    /// The vote in that message.
    pub(super) leader: Option<Vote>,
    /// Whether a probe found since then that the leader has exited or stepped down.
    pub(super) leader_gone: bool,
    /// When a probe first found that.
    lost_at: Option<Instant>,
    /// Start of the election in progress.
    round: Option<Instant>,
    /// Elections since the last contact.
    rounds: u32,
    /// This member's first and latest pre-vote since the last contact or election.
    campaign: Option<(Instant, Instant)>,
    has_deferred: bool,
}

impl ElectionTimer {
    pub(super) fn new(timeout: (Duration, Duration), jitter: f64, now: Instant) -> Self {
        Self {
            timeout,
            jitter,
            latency: Latency::default(),
            contact: now,
            leader: None,
            leader_gone: false,
            lost_at: None,
            round: None,
            rounds: 0,
            campaign: None,
            has_deferred: false,
        }
    }

    /// Records a message from a leader, unless a newer leader is known.
    pub(super) fn leader_contact(&mut self, vote: Vote, now: Instant) {
        if self.leader.is_none_or(|known| known.leader_id.term <= vote.leader_id.term) {
            let reset = Self::new(self.timeout, self.jitter, now);
            *self = Self { leader: Some(vote), latency: self.latency, ..reset };
        }
    }

    /// Records that a probe found the leader to have exited or stepped down.
    pub(super) fn leader_lost(&mut self, now: Instant) {
        self.leader_gone = true;
        self.lost_at.get_or_insert(now);
    }

    /// Returns for how long the timer needs no check, if a leader is presumed alive. A leader renews its support for
    /// itself at each check, so this is at most half the timeout.
    pub(super) fn rest(&self, now: Instant) -> Option<Duration> {
        let remaining = (self.contact + self.silence_allowed(0.0)).saturating_duration_since(now);
        (self.leader.is_some() && !self.leader_gone && !remaining.is_zero())
            .then(|| remaining.min(self.timeout.0 / 2))
    }

    /// Records that this member has voted in a new term, for itself or for a peer.
    pub(super) fn election_started(&mut self, jitter: f64, now: Instant) {
        (self.round, self.jitter) = (Some(now), jitter);
        (self.campaign, self.has_deferred) = (None, false);
        self.rounds = self.rounds.saturating_add(1);
        self.leader_gone = true;
    }

    /// Gives a peer whose pre-vote was granted time to win. This happens once per term, so a peer that cannot reach a
    /// majority does not block other candidates.
    pub(super) fn defer(&mut self, now: Instant) {
        if !std::mem::replace(&mut self.has_deferred, true) {
            self.round = Some(now);
        }
    }

    /// Returns whether vote requests are rejected because the leader is presumed alive.
    pub(super) fn supports_leader(&self, now: Instant) -> bool {
        now < self.contact + self.silence_allowed(0.0)
    }

    /// Returns whether this member began to campaign recently and so takes precedence over an equal candidate.
    pub(super) fn is_campaigning(&self, now: Instant) -> bool {
        self.campaign.is_some_and(|(first, _)| now < first + self.timeout.0)
    }

    /// Returns when the candidate at position `rank` should send its next pre-vote.
    pub(super) fn due(&self, rank: u32) -> Instant {
        let silence = self.contact + self.silence_allowed(self.jitter);
        // All followers lose an idle leader at once, possibly after its lease. The first candidate waits for their probes.
        let silence = self.lost_at.map_or(silence, |at| silence.max(at + STAGGER)) + STAGGER * rank;
        let retry =
            self.campaign.map(|(first, last)| last + (last - first).clamp(RETRY.0, RETRY.1));
        [self.round_end(), retry].into_iter().flatten().fold(silence, Instant::max)
    }

    /// Returns when the election in progress counts as failed.
    pub(super) fn round_end(&self) -> Option<Instant> {
        let backoff = 1 << self.rounds.saturating_sub(1).min(DOUBLINGS_MAX);
        let allowed = ROUND * backoff + 4 * (self.latency.disk + self.latency.network);
        self.round.map(|start| start + allowed.mul_f64(1.0 + self.jitter))
    }

    /// Records a pre-vote. Returns the reason for the campaign if this is its first.
    pub(super) fn campaign(&mut self, now: Instant) -> Option<&'static str> {
        let first = self.campaign.map(|(first, _)| first);
        self.campaign = Some((first.unwrap_or(now), now));
        first.is_none().then_some(match self.leader {
            _ if self.rounds > 0 => "the previous election produced no leader",
            None => "no leader is known",
            Some(_) if self.leader_gone => "the leader has exited or stepped down",
            Some(_) => "no heartbeat arrived within the election timeout",
        })
    }

    fn silence_allowed(&self, jitter: f64) -> Duration {
        if self.leader.is_none() || self.leader_gone {
            return VOTE_GUARD;
        }
        // The leader sends a heartbeat only after the response to the previous one, which waits for this disk.
        let (min, max) = self.timeout;
        (min + max.saturating_sub(min).mul_f64(jitter) + 3 * self.latency.disk).max(VOTE_GUARD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::lease::READ_LEASE;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn following() -> (ElectionTimer, Instant) {
        let now = Instant::now();
        let mut timer = ElectionTimer::new((ms(1500), ms(2000)), 0.5, now);
        timer.leader_contact(Vote::new_committed(3, 1), now);
        (timer, now)
    }

    #[test]
    fn a_silent_leader_gets_the_election_timeout_plus_disk_latency() {
        let (mut timer, start) = following();
        assert!(timer.supports_leader(start + ms(1499)));
        assert!(!timer.supports_leader(start + ms(1500)));
        assert_eq!(timer.due(0), start + ms(1750));
        timer.latency.disk = ms(500);
        assert_eq!(timer.due(0), start + ms(3250));
    }

    #[test]
    fn a_dead_leader_is_replaced_right_after_its_read_lease() {
        let (mut timer, start) = following();
        timer.leader_lost(start + ms(10));
        assert!(timer.supports_leader(start + READ_LEASE));
        assert_eq!([timer.due(0), timer.due(1)], [start + ms(200), start + ms(215)]);
        timer.leader_contact(Vote::new_committed(2, 2), start + ms(50));
        assert!(timer.leader_gone, "a deposed leader's message changes nothing");
        timer.leader_contact(Vote::new_committed(3, 1), start + ms(50));
        assert_eq!(timer.due(0), start + ms(1800));
    }

    #[test]
    fn candidates_are_staggered_when_an_idle_leader_dies_after_its_lease() {
        let (mut timer, start) = following();
        timer.leader_lost(start + ms(280));
        timer.leader_lost(start + ms(290));
        assert_eq!([timer.due(0), timer.due(1)], [start + ms(295), start + ms(310)]);
    }

    #[test]
    fn the_timer_rests_only_while_it_supports_a_leader() {
        let (mut timer, start) = following();
        let rests = [0, 1400, 1500].map(|after| timer.rest(start + ms(after)));
        assert_eq!(rests, [Some(ms(750)), Some(ms(100)), None]);
        timer.leader_lost(start);
        assert_eq!(timer.rest(start), None);
    }

    #[test]
    fn neither_a_restart_nor_a_short_timeout_undercuts_the_read_lease() {
        let start = Instant::now();
        let mut timer = ElectionTimer::new((ms(10), ms(20)), 0.0, start);
        assert!(timer.supports_leader(start + READ_LEASE));
        timer.leader_contact(Vote::new_committed(1, 1), start);
        assert!(timer.supports_leader(start + READ_LEASE));
    }

    #[test]
    fn failed_elections_back_off_and_a_peer_defers_only_once() {
        let (mut timer, start) = following();
        for expected in [300, 600, 1200, 2400, 2400] {
            timer.election_started(0.0, start);
            assert_eq!(timer.due(0), start + ms(expected));
        }
        timer.defer(start + ms(100));
        timer.defer(start + ms(900));
        assert_eq!(timer.due(0), start + ms(2500));
    }
}
