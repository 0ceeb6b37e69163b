---
_mesolith_masters: "{{ groups[mesolith_masters_group] | default([]) }}"
_mesolith_agents: "{{ groups[mesolith_agents_group] | default([]) }}"
_mesolith_is_master: "{{ inventory_hostname in _mesolith_masters }}"
_mesolith_is_agent: "{{ inventory_hostname in _mesolith_agents }}"
_mesolith_name: "{{ mesolith_hostname | default(inventory_hostname) }}"
_mesolith_dir: /var/lib/mesolith/node

# The previous release, and its feature level.
_mesolith_oldest_release: 0.5.0
_mesolith_oldest_level: 7

# The flags of `init` and `join`.
_mesolith_host_flags: >-
  {{ ['--name=' ~ _mesolith_name, '--port=' ~ mesolith_master_port]
     + (['--ip=' ~ mesolith_ip] if mesolith_ip is defined else [])
     + (['--agent-port=' ~ mesolith_agent_port] if _mesolith_is_agent | bool else ['--no-agent'])
     + (mesolith_master_alt_names | map('regex_replace', '^', '--alt-name=') | list if _mesolith_is_master | bool else []) }}

# On a master's host, runs a command as the first administrator.
_mesolith_cli: >-
  env LIBPROCESS_SSL_CA_FILE={{ _mesolith_dir }}/ca.pem LIBPROCESS_SSL_CERT_FILE={{ _mesolith_dir }}/admin.pem
  LIBPROCESS_SSL_KEY_FILE={{ _mesolith_dir }}/admin.pem
  sh -c 'MESOLITH_MASTER=$(paste -sd, {{ _mesolith_dir }}/masters) exec mesolith "$@"' mesolith
_mesolith_quorum: "{{ _mesolith_cli }} quorum --json"
_mesolith_ip: "{{ (_mesolith_profile.content | b64decode | from_json).node.ip }}"
_mesolith_address: "{{ '[' ~ _mesolith_ip ~ ']' if ':' in _mesolith_ip else _mesolith_ip }}:{{ mesolith_master_port }}"

_mesolith_all_daemons:
  - {name: master, enabled: "{{ _mesolith_is_master }}", flags: "{{ mesolith_master_flags }}", check: ""}
  - {name: agent, enabled: "{{ _mesolith_is_agent }}", flags: "{{ mesolith_agent_flags }}", check: --master=localhost:5050}
_mesolith_daemons: "{{ _mesolith_all_daemons | selectattr('enabled') | list }}"
_mesolith_units: "{{ _mesolith_daemons | map(attribute='name') | map('regex_replace', '^', 'mesolith-') | list }}"
