//! Generates projects from the values in `keys.txt`, and compares each with Docker Compose.
//!
//! `COMPOSE_SEEDS` sets the number of projects.

use std::fmt::Write;
use std::io::ErrorKind;

use crate::project;
use crate::reference::{Agreement, compare};

const SEEDS: u64 = 40;
/// Values that Docker Compose rejects.
const INVALID: [&str; 12] = [
    "ports: ['80:a']",
    "ports: ['1-3:1-2']",
    "volumes: ['absent:/a']",
    "volumes: ['/a::/b']",
    "networks: [absent]",
    "depends_on: [absent]",
    "imgae: a",
    "hostname: 1",
    "hostname: ${UNSET:?}",
    "hostname: '${'",
    "stop_signal: [a]",
    "mem_limit: much",
];
const RESOURCES: &str = "\
volumes: {data: , outside: {external: {name: other}}, unused: {}}
networks: {front: {internal: true}, back: {name: b, ipam: {config: [{subnet: 10.0.0.0/24}]}}}
secrets: {token: {file: ./token}, key: {environment: SET}}
configs: {site: {content: 'a $SET $$b'}}
x-loose:
  list: [
  a, 'b',
  ]
  text: 'a
  b

  c'
";
const DOTENV: &str = "\u{feff}# a\r\nDOT=from file # b\r\nexport QUOTED=\"a\\n\\$b $DOT\"\r\nSET=inner\r\nTAG: '$x'\r\n";

struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }

    /// Returns the keys of a service, each on a line of its own.
    fn keys(&mut self, may_reset: bool) -> String {
        let mut text = String::from("    stop_signal: SIGINT\n");
        for (key, values) in include_str!("keys.txt").lines().filter_map(|it| it.split_once(": ")) {
            let values: Vec<&str> = values.split(" | ").collect();
            let value = values[self.below(values.len())];
            let _ = match self.below(30) {
                0 if may_reset && key != "image" => writeln!(text, "    {key}: !reset null"),
                1 if may_reset && value.starts_with(['[', '{']) => {
                    writeln!(text, "    {key}: !override {value}")
                }
                2..12 => writeln!(text, "    {key}: {value}"),
                _ => Ok(()),
            };
        }
        text
    }
}

fn files(random: &mut Random) -> Vec<(&'static str, String)> {
    let extends =
        ["", "    extends: parent\n", "    extends: {file: lib/lib.yaml, service: lib}\n"];
    let extends = extends[random.below(3)];
    let shared = "    <<: *shared\n";
    let mut main = format!(
        "x-shared: &shared {{image: a, tty: true}}\n{RESOURCES}services:\n  base: {{<<: *shared, gpus: all, environment: [A=1, A=2]}}\n"
    );
    let _ = write!(
        main,
        "  parent:\n{shared}{}  web:\n{shared}{extends}{}",
        random.keys(false),
        random.keys(true)
    );
    if random.below(6) == 0 {
        let _ = writeln!(main, "  broken: {{image: a, {}}}", INVALID[random.below(INVALID.len())]);
    }
    main += ["", "name: My_${SET}.App\n", "include: [lib/lib.yaml]\n"][random.below(3)];
    let mut files = vec![
        ("compose.yaml", if random.below(4) == 0 { main.replace('\n', "\r\n") } else { main }),
        (
            "lib/lib.yaml",
            format!(
                "services:\n  lib:\n{}",
                random.keys(false).replace("    image:", "    platform:") + "    image: b\n"
            ),
        ),
        ("lib/.env", "TAG=lib\nUNSET=included\n".into()),
        (".env", DOTENV.into()),
    ];
    for (first, second) in [("a.env", "b.env"), ("lib/a.env", "lib/b.env")] {
        files.push((first, "A=file\nSET\nK='a\nb' # c\nL=${A}-$SET\n".into()));
        files.push((second, "A=\"second\"\nM=$L #x\n".into()));
    }
    if random.below(2) == 0 {
        files.push(("compose.override.yaml", format!("services:\n  web:\n{}", random.keys(true))));
    }
    files
}

#[test]
fn generated_projects_load_as_in_docker_compose() {
    let seeds = std::env::var("COMPOSE_SEEDS").map_or(SEEDS, |it| it.parse().expect("a number"));
    let (mut loaded, mut differences) = (0, Vec::new());
    for seed in 0..seeds {
        let random = &mut Random(seed);
        let files = files(random);
        let (_root, mut options) =
            project(&files.iter().map(|(name, it)| (*name, it.as_str())).collect::<Vec<_>>());
        options.profiles.extend([None, Some("debug"), Some("*")][random.below(3)].map(Into::into));
        options.name = (random.below(5) == 0).then(|| "named".into());
        options.services.extend((random.below(5) == 0).then(|| "web".into()));
        match compare(&options) {
            Ok(Agreement::Loaded) => loaded += 1,
            Ok(Agreement::Rejected) => {}
            Ok(Agreement::Different(how)) => differences.push(format!("seed {seed}: {how}")),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) =>
            {
                let line = b"SKIPPED compose: docker-compose is not installed\n";
                return std::io::Write::write_all(&mut std::io::stderr(), line).expect("written");
            }
            Err(error) => panic!("cannot run Docker Compose: {error}"),
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(loaded > seeds / 2, "only {loaded} of {seeds} projects are valid");
}
