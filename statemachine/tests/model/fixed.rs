//! Regression cases, minimized from failed runs.

use crate::call::{Call, Do, Piece};

/// Each with what it showed.
pub(crate) fn cases() -> Vec<(&'static str, Vec<Call>)> {
    vec![
        (
            "what a framework refused for a role is forgotten once it leaves that role",
            vec![
                Call::Suppress { who: 1, roles: 0 },
                Call::UpdateFramework { who: 0, roles: 1, suppressed: 255 },
                Call::Allocate { only: None },
                Call::Decline { who: 0, offers: vec![0], refuse: 5 },
                Call::UpdateFramework { who: 0, roles: 4, suppressed: 255 },
                Call::UpdateFramework { who: 0, roles: 1, suppressed: 255 },
                Call::Allocate { only: None },
            ],
        ),
        (
            "a task that an agent has spoken of does not run again when an older copy of the agent comes back",
            vec![
                Call::Allocate { only: None },
                Call::Accept {
                    who: 14,
                    offers: vec![0],
                    operations: vec![
                        Do::Launch(vec![
                            Piece { id: 65, part: 18, is_misplaced: false },
                            Piece { id: 50, part: 3, is_misplaced: false },
                        ]),
                        Do::Launch(vec![Piece { id: 211, part: 6, is_misplaced: false }]),
                    ],
                    refuse: 0,
                },
                Call::Report { task: 189, state: 165, ahead: None, again: 0 },
                Call::Return { agent: 22, tasks: 0, executors: 0, heard: 188 },
            ],
        ),
    ]
}
