//! Backups that are due, stalled, cancelled or saved.

use scheduler_core::volumes::restorable::saved_times;

use super::*;

#[test]
fn the_backup_of_a_silent_or_stalled_agent_fails() {
    for (status, wait_ms) in
        [(None, 30_000), (Some(AgentStatus::Running("uploading".into())), volumes::TIMEOUT_MS)]
    {
        let mut site = Site::new();
        site.statuses = site.agent_order().zip(status).into_iter().collect();
        for (passed_ms, failures) in [(wait_ms - 1, 0), (1, 1)] {
            site.rig.pass_ms(passed_ms);
            site.settle();
            assert_eq!(site.state().failures.len(), failures);
        }
    }
}

#[test]
fn a_backup_waits_for_an_agent_that_restarts() {
    let mut site = Site::new();
    site.work(|_| false);
    site.rig.pass_ms(MINUTE_MS);
    let session = site.rig.harness.cluster().agents[&AGENT].session().expect("it is connected");
    site.rig.harness.call(Disconnect { agent: AGENT, session, cause: Cause::Closed });
    for (passed_ms, failures) in [(0, 0), (29_999, 0), (1, 1)] {
        site.rig.pass_ms(passed_ms);
        site.settle();
        assert_eq!(site.state().failures.len(), failures);
    }
}

#[test]
fn a_snapshot_in_the_previous_repository_is_not_recorded() {
    let mut site = Site::new();
    let name = site.agent_order().expect("an order");
    site.statuses = [(name, AgentStatus::Done(Some(site.snapshot())))].into();
    site.rig.pass_ms(1);
    site.rig.request(Command::ConfigureBackups { policy: policy("/b"), is_copy: false });
    assert!(site.agent_order().is_some() && site.state().catalog.is_empty());
}

#[test]
fn a_stalled_first_backup_is_overdue_after_two_intervals() {
    let mut site = Site::new();
    site.statuses =
        [(site.agent_order().expect("an order"), AgentStatus::Running("uploading".into()))].into();
    for (passed_ms, count) in [(2 * MINUTE_MS - 1, 0), (1, 1)] {
        site.rig.pass_ms(passed_ms);
        let reports =
            ClusterReports { stalled_backups: site.settle().stalled, ..ClusterReports::default() };
        let (state, view, mut findings) =
            (site.rig.harness.state(), site.rig.harness.host.view(), Findings::default());
        reports.check(state, view, &mut findings);
        let survey = Survey::new(state, view, Some(&findings));
        assert_eq!(
            survey.current().filter(|(key, _)| key.starts_with("backup-overdue")).count(),
            count
        );
    }
}

#[test]
fn a_backup_of_a_new_release_is_saved_only_with_the_journal_which_waits_for_no_other_backup() {
    let is_journal = |order: &Order| matches!(order, Order::Repository(_, Task::StoreJournal));
    let saved_at = |site: &Site| saved_times(site.state()).into_values().next();
    let mut site = Site::saved();
    let first = backups::Backup::clone(site.state().catalog.values().next().expect("a backup"));
    let record = |site: &mut Site, release: Option<u64>| {
        site.rig.pass_ms(10);
        let (at, snapshot) = (site.rig.harness.host.view().now, site.snapshot().id);
        let details = backups::Details { release, ..first.details.clone() };
        let backup = Arc::new(backups::Backup { at, snapshot, details, ..first.clone() });
        site.rig.request(Command::RecordBackup { backup });
        Some(at)
    };
    let known = record(&mut site, None);
    assert_eq!(saved_at(&site), known);
    let released = record(&mut site, Some(2));
    assert_eq!(saved_at(&site), known);

    // The retry of a failed backup starts, and does not end.
    let failure = backups::Failure { at: site.rig.harness.host.view().now, cause: "denied".into() };
    let subjects = vec![first.volumes()[0].key().into()];
    site.rig.request(Command::RecordBackupFailure { subjects, failure });
    site.rig.pass_ms(10 * MINUTE_MS);
    let name = site.agent_order().expect("a retry");
    site.statuses = [(name, AgentStatus::Running("uploading".into()))].into();
    let is_opening = |order: &Order| matches!(order, Order::Repository(_, Task::Open));
    site.rig.complete(is_opening, Ok(Done::Opened { owner: Time(0) }));
    site.settle();
    assert_eq!(saved_at(&site), known);
    let done = Done::Journal { keys: site.snapshot(), journal: site.snapshot() };
    site.rig.complete(is_journal, Ok(done));
    assert!(site.agent_order().is_some());
    assert_eq!(saved_at(&site), released);
}

#[test]
fn the_backup_of_an_older_agent_is_saved_only_with_a_journal_that_lists_it() {
    let is_opening = |order: &Order| matches!(order, Order::Repository(_, Task::Open));
    let is_journal = |order: &Order| matches!(order, Order::Repository(_, Task::StoreJournal));
    let saved_at = |site: &Site| saved_times(site.state()).into_values().next();
    for (ends_first, fails_over) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut site = Site::saved();
        let before = saved_at(&site);
        site.rig.pass_ms(10);
        site.rig.request(Command::RequestBackup { path: "".into() });
        let name = site.agent_order().expect("an order");
        site.statuses = [(name.clone(), AgentStatus::Running("uploading".into()))].into();
        // The journal waits no longer for it.
        site.rig.pass_ms(10 * MINUTE_MS);
        site.settle();
        site.rig.complete(is_opening, Ok(Done::Opened { owner: Time(0) }));
        site.settle();
        let snapshot = Snapshot { allocated_bytes: None, ..site.snapshot() };
        let ended = BTreeMap::from([(name, AgentStatus::Done(Some(snapshot)))]);
        if ends_first {
            site.statuses.clone_from(&ended);
            site.settle();
        }
        let done = Done::Journal { keys: site.snapshot(), journal: site.snapshot() };
        site.rig.complete(is_journal, Ok(done));
        site.settle();
        site.statuses = ended;
        site.settle();
        let latest = site.state().latest_times().into_values().next();
        assert!(latest > before);
        assert_eq!(saved_at(&site), before, "{ends_first}");
        if fails_over {
            site.rig.fail_over();
        }
        site.work(|_| false);
        assert_eq!(saved_at(&site), latest, "{ends_first} {fails_over}");
    }
}

#[test]
fn a_cancelled_backup_is_withdrawn() {
    let mut site = Site::new();
    let name = site.agent_order().expect("an order");
    site.statuses = [(name, AgentStatus::Running("dumping".into()))].into();
    let subjects = site.settle().progress.into_keys().filter(|it| it.contains("data"));
    let failure =
        backups::Failure { at: site.rig.harness.host.view().now, cause: "cancelled".into() };
    site.rig.request(Command::RecordBackupFailure {
        subjects: subjects.map(Into::into).collect(),
        failure,
    });
    assert_eq!(site.agent_order(), None);
}
