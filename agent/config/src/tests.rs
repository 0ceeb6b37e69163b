//! Tests of parsing and listing the flags.

use std::time::Duration;

use clap::Parser;

use super::*;

#[derive(Debug, Parser)]
struct Command {
    #[command(flatten)]
    config: Flags,
}

pub(crate) fn parse(flags: &str) -> Result<Flags, String> {
    let arguments = format!("agent {flags}");
    let arguments = accept_underscores(arguments.split(' ').map(OsString::from));
    let command = Command::try_parse_from(arguments).map_err(|error| error.to_string())?;
    Ok(command.config)
}

#[test]
fn flags_are_read_with_underscores_or_dashes() {
    let config = parse(
        "--master a:1,b:2 --work_dir /w --gc-delay=2days --executor_registration_timeout 5secs",
    )
    .expect("valid flags");
    assert_eq!(config.master, Masters(vec!["a:1".to_owned(), "b:2".to_owned()]));
    assert_eq!(config.gc.gc_delay, Duration::from_hours(48));
    assert_eq!(config.executors.executor_registration_timeout, Duration::from_secs(5));
    assert_eq!(config.list()["work_dir"], "/w");
}

#[test]
fn every_flag_is_shown() {
    use clap::CommandFactory;
    let config = parse(
        "--master a:1 --work_dir /w --hostname h --advertise_ip 1.2.3.4 --advertise_port 5 \
         --launcher_exe /l --nvidia_gpu_devices 0 --external_log_file /e --log_dir /d \
         --oversubscribed_resources cpus:1 --load_threshold_5min 1 \
         --load_threshold_15min 1 --ssl_cert_file /c --ssl_key_file /k --ssl_ca_file /a --ssl_ca_dir /b \
         --ssl_enabled true --ssl_support_downgrade --ssl_require_client_cert --isolation cgroups/cpu --launcher posix \
         --default_container_shm_size 64MB --fetcher_cache_dir /f --domain_socket_location /x/y \
         --recover reconnect --executor_environment_variables {} --hadoop_home /h --docker_config {} --image_gc_config {} \
         --image_provisioner_backend bind \
         --max_stdout_size 1MB --max_stderr_size 1MB --secret_resolver /r --jwt_secret_key /j \
         --modules /m --modules_dir /m --container_logger l \
         --firewall_rules {} --credential /i --http_credentials /h --acls {} \
         --docker_user task --default_container_info {\"type\":\"MESOS\"} \
         --effective_capabilities {\"capabilities\":[]} --bounding_capabilities {\"capabilities\":[]} \
         --default_container_dns {} --network_bridge_subnet 10.0.0.0/24 --eth0_name e --container_ports_isolated_range [1-2] \
         --network_cni_config_dir /n --seccomp_config_dir /s --seccomp_profile_name p --allowed_devices {\"allowed_devices\":[]} \
         --min_free_disk 1MB --workload_log_size 1MB --allow_attribute_changes true --visible_sandboxes own \
         --task_slots true --node_dir /n --protect_reservations true --host_memory_reserve 1GB --host_disk_reserve 1GB \
         --ingress_address 1.2.3.4 --ingress_threads 1 --cluster_dns 53 --cluster_dns_domain d --cluster_dns_address 1.2.3.4 \
         --domain {\"fault_domain\":{\"region\":{\"name\":\"eu\"},\"zone\":{\"name\":\"z\"}}}",
    );
    let config = config.expect("valid flags");
    let shown: Vec<String> = config.list().into_keys().collect();
    let command = Command::command();
    let known = command.get_arguments().map(|flag| flag.get_id().as_str());
    // A deprecated alias.
    let mut known: Vec<&str> = known.filter(|name| *name != "ssl_require_cert").collect();
    known.sort_unstable();
    assert_eq!(shown, known);
}

#[test]
fn values_are_listed_in_the_syntax_of_their_flag() {
    for (name, value) in [
        ("container_ports_isolated_range", "[1-2,5-6]"),
        ("containerizers", "docker,mesos"),
        ("docker_user", "image"),
        ("egress_rate_per_cpu", "auto"),
        ("fetcher_cache_size", "3GB"),
        ("gc_delay", "2days"),
        ("host_path_volume_force_creation", "/a:/b"),
        ("logrotate_stdout_options", "rotate 1"),
        ("nvidia_gpu_devices", "0,2"),
        ("resource_estimator", "my_module"),
    ] {
        let flag = if value.contains(' ') { String::new() } else { format!(" --{name}={value}") };
        let config = parse(&format!("--master a:1 --work_dir /w{flag}")).expect(name);
        assert_eq!(config.list()[name], value, "{name}");
    }
    let config =
        parse(r#"--master a:1 --work_dir /w --executor_environment_variables {"A":"secret"}"#);
    let flags = config.expect("valid flags").list();
    for (name, value) in
        [("executor_environment_variables", "A"), ("runtime_dir", "/w/run"), ("egress_burst", "0B")]
    {
        assert_eq!(flags[name], value, "{name}");
    }
}

#[test]
fn values_and_commands_keep_their_underscores() {
    let rewritten = accept_underscores(["--a_b=c_d", "--", "--e_f"].map(OsString::from));
    assert_eq!(rewritten, ["--a-b=c_d", "--", "--e_f"].map(OsString::from));
}

#[test]
fn executor_reregistration_timeout_defaults_to_its_maximum() {
    let config = parse("--master a:1 --work_dir /w").expect("valid flags");
    assert_eq!(config.executors.executor_reregistration_timeout, Duration::from_secs(15));
    parse("--master a:1 --work_dir /w --executor_reregistration_timeout 15001ms")
        .expect_err("above the maximum");
}

#[test]
fn invalid_flags_are_rejected_with_a_reason() {
    for (flags, text) in [
        ("--master zk://a:1 --work_dir /w", "ZooKeeper"),
        ("--master a --work_dir /w", "'a' is not host:port"),
        ("--master a:1 --work_dir /w --gc_delay 5", "has no unit"),
        ("--master a:1 --work_dir /w --executor_reregistration_timeout 16secs", "at most 15secs"),
        ("--master a:1 --work_dir /w --gc_disk_headroom 2", "between 0 and 1"),
        ("--master a:1 --work_dir /w --image_provisioner_backend aufs", "use overlay"),
        ("--work_dir /w", "--master"),
    ] {
        let error = parse(flags).expect_err(flags);
        assert!(error.contains(text), "{flags}: {error}");
    }
}
