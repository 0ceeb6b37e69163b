//! Regression cases, minimized from failed runs.

use crate::call::{Call, OperationChoice, TaskChoice};

/// Returns each case with the rule that it checks.
pub(crate) fn cases() -> Vec<(&'static str, Vec<Call>)> {
    let task = |id, part| TaskChoice { id, part, is_misplaced: false };
    vec![
        (
            "a framework's filters for a role are cleared when it leaves the role",
            vec![
                Call::Suppress { client_number: 1, roles: 0 },
                Call::UpdateFramework { client_number: 0, roles: 1, suppressed: 255 },
                Call::Allocate { only: None },
                Call::Decline { client_number: 0, offers: vec![0], refuse: 5 },
                Call::UpdateFramework { client_number: 0, roles: 4, suppressed: 255 },
                Call::UpdateFramework { client_number: 0, roles: 1, suppressed: 255 },
                Call::Allocate { only: None },
            ],
        ),
        (
            "a reported task is not launched again when the agent re-registers with an older checkpoint",
            vec![
                Call::Allocate { only: None },
                Call::Accept {
                    client_number: 14,
                    offers: vec![0],
                    operations: vec![
                        OperationChoice::Launch(vec![
                            TaskChoice { id: 65, part: 18, is_misplaced: false },
                            TaskChoice { id: 50, part: 3, is_misplaced: false },
                        ]),
                        OperationChoice::Launch(vec![TaskChoice {
                            id: 211,
                            part: 6,
                            is_misplaced: false,
                        }]),
                    ],
                    refuse: 0,
                },
                Call::Report { task: 189, state: 165, ahead: None, again: 0 },
                Call::Reregister { agent: 22, tasks: 0, executors: 0, last_launch: 188 },
            ],
        ),
        (
            "a task stays unreachable after its agent has returned, until the agent's update arrives",
            vec![
                Call::Suppress { client_number: 0, roles: 9 },
                Call::Allocate { only: None },
                Call::Accept {
                    client_number: 2,
                    offers: vec![0],
                    operations: vec![OperationChoice::Launch(vec![task(0, 2), task(23, 3)])],
                    refuse: 0,
                },
                Call::Allocate { only: None },
                Call::Suppress { client_number: 0, roles: 0 },
                Call::Suppress { client_number: 0, roles: 0 },
                Call::BringDown { machine: 0 },
                Call::Accept {
                    client_number: 2,
                    offers: vec![0],
                    operations: vec![OperationChoice::Launch(vec![task(1, 1)])],
                    refuse: 0,
                },
                Call::AgentDisconnect { agent: 97, is_old: false, is_silent: true },
                Call::Reregister { agent: 175, tasks: 20, executors: 0, last_launch: 1 },
                Call::Reconcile { client_number: 110, tasks: vec![(72, None)] },
            ],
        ),
    ]
}
