---
_mesolith_masters: "{{ groups[mesolith_masters_group] | default([]) }}"
_mesolith_agents: "{{ groups[mesolith_agents_group] | default([]) }}"
_mesolith_is_master: "{{ inventory_hostname in _mesolith_masters }}"
_mesolith_is_agent: "{{ inventory_hostname in _mesolith_agents }}"
_mesolith_name: "{{ mesolith_hostname | default(inventory_hostname) }}"
_mesolith_address: "{{ _mesolith_name }}:{{ mesolith_master_port }}"
_mesolith_addresses: >-
  {% for host in _mesolith_masters -%}
  {{ hostvars[host].mesolith_hostname | default(host) }}:{{ mesolith_master_port }}{{ '' if loop.last else ',' }}
  {%- endfor %}

_mesolith_master_credential: "{{ lookup('ansible.builtin.file', mesolith_secrets_dir ~ '/master.json') | from_json }}"
_mesolith_agent_credential: "{{ lookup('ansible.builtin.file', mesolith_secrets_dir ~ '/agent.json') | from_json }}"
_mesolith_admin: "{{ lookup('ansible.builtin.file', mesolith_secrets_dir ~ '/admin.json') | from_json }}"
_mesolith_quorum: mesolith quorum --json --ssl-ca-file /etc/mesolith/ca.pem --credential /etc/mesolith/master.json

_mesolith_common_flags:
  hostname: "{{ _mesolith_name }}"
  ssl_ca_file: /etc/mesolith/ca.pem
  ssl_cert_file: /etc/mesolith/host.pem
  ssl_key_file: /etc/mesolith/host.pem
  authenticate_http_readonly: true
  authenticate_http_readwrite: true

_mesolith_all_daemons:
  - name: master
    unit: mesos-master
    enabled: "{{ _mesolith_is_master }}"
    files:
      master.json: "{{ _mesolith_master_credential }}"
      credentials.json:
        credentials: "{{ [_mesolith_admin, _mesolith_agent_credential] + mesolith_operators + mesolith_frameworks }}"
    flags:
      port: "{{ mesolith_master_port }}"
      masters: "{{ _mesolith_addresses }}"
      credential: /etc/mesolith/master.json
      credentials: /etc/mesolith/credentials.json
      authenticate_agents: true
      authenticate_http_frameworks: true
    overrides: "{{ mesolith_master_flags }}"
  - name: agent
    unit: mesos-slave
    enabled: "{{ _mesolith_is_agent }}"
    files:
      agent.json: "{{ _mesolith_agent_credential }}"
      operators.json:
        credentials: "{{ [_mesolith_admin] + mesolith_operators }}"
    flags:
      port: "{{ mesolith_agent_port }}"
      master: "{{ _mesolith_addresses }}"
      credential: /etc/mesolith/agent.json
      http_credentials: /etc/mesolith/operators.json
    overrides: "{{ mesolith_agent_flags }}"
_mesolith_daemons: "{{ _mesolith_all_daemons | selectattr('enabled') | list }}"
_mesolith_units: "{{ _mesolith_daemons | map(attribute='unit') | list }}"
