//! Runs the controller against loads that the tests distribute over the instances.

use proptest::prelude::*;
use scheduler_core::model::{Metric, Replica, Scale, ScaleStep, Spec};
use scheduler_core::template::{Amount, Seconds};
use scheduler_core::testing::{Harness, path, spec};
use scheduler_core::{Event, Host};
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};

use super::*;
use crate::conditions::Survey;
use crate::testing::Rig;

/// Allows 1 to `max` instances, at 0.5 CPUs or 10 requests per second.
fn scaled(fingerprint: u64, max: u32) -> Spec {
    let (mut spec, cpus, requests) =
        (spec(fingerprint), Some(Amount::of(0.5)), Some(Amount::of(10.0)));
    spec.lifecycle.autoscale =
        Some(Autoscale { min: 1, max, cpus, requests, scale_down_after: Some(Seconds::of(60.0)) });
    spec
}

struct Site {
    rig: Rig<Autoscaler>,
    reports: Reports,
    /// The number of instances whose samples are missing.
    unreported: usize,
}

impl Site {
    fn new(cpus: u32, max: u32) -> Self {
        let mut harness = Harness::new(&[&format!("cpus:{cpus};mem:9999")]);
        harness.checks_snapshots = false;
        harness.deploy("web", scaled(1, max), Scale::Count(1));
        Self { rig: Rig::new(harness), reports: Reports::default(), unreported: 0 }
    }

    /// Applies a load for some periods, and returns the count.
    fn serve(&mut self, periods: u32, millicpus: u64, rate: u64) -> u32 {
        for _ in 0..periods {
            self.rig.harness.run(1, |_| ());
            self.rig.pass_ms(10_000);
            let mut serving = self.rig.harness.instances("web");
            serving.retain(|instance| instance.accepts_traffic());
            let reported = serving.iter().skip(self.unreported);
            self.reports.millicpus =
                reported.map(|instance| (instance.id, millicpus / serving.len() as u64)).collect();
            *self.reports.requests.entry(path("web")).or_default() += rate * 10;
            self.rig.settle(&self.reports);
        }
        settings_of(self.service()).map_or(0, |(_, count)| count)
    }

    fn service(&self) -> &Service {
        &self.rig.harness.state().services[&path("web")]
    }

    fn steps(&self) -> Vec<ScaleStep> {
        let events = self.rig.harness.host.events.iter();
        events
            .filter_map(|event| {
                if let Event::ServiceAutoscaled { step, .. } = event { Some(*step) } else { None }
            })
            .collect()
    }

    fn problems(&self) -> String {
        let survey = Survey::new(self.rig.harness.state(), self.rig.harness.host.view(), None);
        survey
            .current()
            .map(|(_, problem)| format!("{}: {}", problem.code, problem.cause))
            .collect::<Vec<_>>()
            .join("; ")
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn a_steady_load_gets_its_count_and_then_writes_nothing(loads in prop::collection::vec((0..12_u64, 0..90_u64), 3)) {
        let mut site = Site::new(20, 8);
        for (tenths, rate) in loads {
            let count = f64::from(site.serve(18, tenths * 420, rate));
            let exact = (tenths as f64 * 0.84).max(rate as f64 / 10.0);
            let bounds = (exact / 1.101).ceil().clamp(1.0, 8.0)..=exact.ceil().clamp(1.0, 8.0);
            prop_assert!(bounds.contains(&count), "{count} instances for {exact}");
            let events = site.rig.harness.host.events.len();
            site.serve(8, tenths * 420, rate);
            prop_assert_eq!(&site.rig.harness.host.events[events..], &[]);
        }
        prop_assert_eq!((site.service().versions.len(), site.rig.harness.state().finished.len()), (1, 1));
    }
}

#[test]
fn a_step_has_its_measurement_and_ignores_a_spike() {
    let mut site = Site::new(20, 20);
    assert_eq!(
        [site.serve(3, 0, 5), site.serve(1, 0, 500), site.serve(1, 0, 5), site.serve(2, 0, 90)],
        [1, 1, 1, 5]
    );
    assert_eq!(site.problems(), "", "starting instances are no problem");
    let (measured, target) = (Amount::of(90.0), Amount::of(10.0));
    assert_eq!(
        site.steps(),
        [ScaleStep { from: 1, to: 5, metric: Metric::Requests, measured, target }]
    );
}

#[test]
fn missing_measurements_and_failovers_stop_no_instance() {
    let mut site = Site::new(20, 8);
    assert_eq!(site.serve(6, 2000, 0), 4);
    site.unreported = 1;
    assert_eq!(site.serve(10, 0, 0), 4);
    (site.unreported, site.reports.lacks_proxies) = (0, true);
    assert_eq!(site.serve(10, 0, 0), 4);
    site.reports.lacks_proxies = false;
    assert_eq!(site.serve(5, 0, 0), 4);
    site.rig.fail_over();
    assert_eq!([site.serve(6, 0, 0), site.serve(3, 0, 0)], [4, 1]);
}

#[test]
fn data_in_an_anonymous_volume_prevents_scaling_down() {
    let mut site = Site::new(20, 8);
    assert_eq!(site.serve(6, 2000, 0), 4);
    let instance = site.rig.harness.instances("web").remove(0);
    let replica = Replica {
        id: instance.id,
        number: 4,
        created_at: instance.launched_at,
        container: 7,
        fingerprint: 1,
        restarted_at: site.service().current.restarted_at,
        renewed_at: None,
        has_data: true,
        has_volumes: true,
        contents: None,
        is_rescued: false,
        is_temporary: false,
        expects_volumes: false,
    };
    let event = Event::ReplicaChanged { service: path("web"), instance: instance.id, replica };
    site.rig.harness.commit(|scheduler, host| scheduler.assume(host, &event));
    assert_eq!(site.serve(12, 0, 0), 4);
    assert!(site.problems().contains("cannot scale down from 4"), "{}", site.problems());
}

#[test]
fn deployments_and_rollbacks_keep_the_count_within_their_range() {
    let mut site = Site::new(20, 8);
    assert_eq!(site.serve(6, 2000, 0), 4);
    site.rig.harness.deploy("web", scaled(1, 8), Scale::Count(1));
    assert_eq!(site.service().versions.len(), 1, "the definition is unchanged");
    let update = site.rig.harness.deploy("web", scaled(2, 8), Scale::Count(1));
    assert_eq!(site.service().current.scale, Scale::Count(4));
    site.rig.harness.request(&Command::Rollback(update)).expect("accepted");
    assert_eq!(site.service().current.scale, Scale::Count(4));
    for (max, requested, expected) in [(3, 1, 3), (3, 0, 0), (3, 2, 2)] {
        site.rig.harness.deploy("web", scaled(1, max), Scale::Count(requested));
        assert_eq!(site.serve(4, 900, 0), expected);
    }
}

#[test]
fn the_maximum_and_a_quota_are_problems_while_the_load_lasts() {
    let mut site = Site::new(20, 4);
    let set_limit = |site: &mut Site, cpus: i64| {
        let quota =
            Quota { limits: [(Name::Cpus, Scalar(cpus * 1000))].into(), ..Quota::default() };
        site.rig.harness.call(SetQuotas {
            quotas: vec![("svc".into(), quota)],
            force: true,
            before: Before::Any,
        });
    };
    set_limit(&mut site, 3);
    assert_eq!(site.serve(6, 0, 100), 3);
    assert_eq!(
        site.problems(),
        "scaling-limited: its load has taken it to 3 instances, and the cpus quota of role 'svc' allows no more"
    );
    set_limit(&mut site, 9);
    assert_eq!(site.serve(4, 0, 100), 4);
    assert!(site.problems().ends_with("its maximum allows no more"), "{}", site.problems());
    assert_eq!((site.serve(2, 0, 20), &*site.problems()), (4, ""));
}

#[test]
fn a_full_cluster_ends_the_growth_but_not_the_return() {
    let mut site = Site::new(2, 100);
    assert_eq!(site.serve(10, 0, 900), 5);
    assert!(site.problems().starts_with("service-degraded"), "{}", site.problems());
    assert_eq!(site.serve(9, 0, 0), 1);
}
