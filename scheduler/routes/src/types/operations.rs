//! Operations, their plans, and the requests that start them.

body! {
    pub struct PlannedEffect {
        pub text: String,
        /// Whether it interrupts work, or moves or changes data.
        pub disruptive: bool,
    }
}
