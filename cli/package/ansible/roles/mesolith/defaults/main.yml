---
# The .deb on the controller. If it is empty, the role expects the package to be installed.
mesolith_deb: ""

mesolith_masters_group: mesolith_masters
mesolith_agents_group: mesolith_agents
mesolith_master_port: 5050
mesolith_agent_port: 5051

# Flags by name, such as {attributes: "rack:a"}. They override those of `init` and `join`. Lists and dictionaries are passed as JSON.
mesolith_master_flags: {}
mesolith_agent_flags: {}

# Further names in the masters' certificates, such as a load balancer's.
mesolith_master_alt_names: []

mesolith_agents_per_batch: 5
# How many times a master is polled, five seconds apart, before the run fails.
mesolith_retries: 60
