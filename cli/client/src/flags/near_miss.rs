//! Recognizes misspelled names, such as the resource name `cpu`.

const STANDARD: [&str; 5] = ["cpus", "mem", "disk", "gpus", "ports"];

/// Returns the candidate that `name` is most likely a misspelling of.
pub fn closest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let distances = candidates.into_iter().map(|it| (strsim::osa_distance(name, it), it));
    distances
        .min()
        .filter(|(distance, _)| *distance <= 1 + usize::from(name.len() > 8))
        .map(|it| it.1)
}

/// Returns a warning if a resource name resembles a standard one.
pub fn resource(name: &str) -> Option<String> {
    let standard = match name.to_ascii_lowercase().as_str() {
        "cores" | "vcpu" => "cpus",
        "memory" | "ram" => "mem",
        "storage" => "disk",
        "tpus" | "npus" => return None,
        other => closest(other, STANDARD)?,
    };
    (standard != name).then(|| format!("'{name}' is a custom resource; did you mean '{standard}'?"))
}
