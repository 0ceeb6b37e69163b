---
# The .deb on the controller. If it is empty, the role expects the package to be installed.
mesolith_deb: ""

mesolith_masters_group: mesolith_masters
mesolith_agents_group: mesolith_agents
mesolith_master_port: 5050
mesolith_agent_port: 5051

# Flags by name, such as {attributes: "rack:a"}. They override the role's. Lists and dictionaries are passed as JSON.
mesolith_master_flags: {}
mesolith_agent_flags: {}

# Further principals, as {principal: NAME, secret: SECRET}. Masters accept both lists, and agents only the operators.
mesolith_frameworks: []
mesolith_operators: []

# The controller's directory for the CA, the certificates and the generated secrets.
mesolith_secrets_dir: "{{ inventory_dir }}/mesolith-secrets"
# Whether a run may install another CA, or generate missing secrets for installed hosts.
mesolith_replace_secrets: false
mesolith_certificate_days: 365

mesolith_agents_per_batch: 5
# How many times a daemon is polled, five seconds apart, before the run fails.
mesolith_retries: 60
