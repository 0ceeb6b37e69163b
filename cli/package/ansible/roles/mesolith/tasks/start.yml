---
# This inspects the processes instead of notifying handlers, so that the next run completes an interrupted one.
- name: Find the daemons that run an outdated binary or configuration
  ansible.builtin.shell:
    cmd: |
      for unit in {{ _mesolith_units | join(' ') }}; do
        pid=$(systemctl show --value --property MainPID $unit)
        . /etc/default/$unit
        [ "$pid" = 0 ] && continue
        [ /proc/$pid/exe -ef /usr/bin/mesolith ] && grep -qzxF "CONFIG_CHECKSUM=$CONFIG_CHECKSUM" /proc/$pid/environ || echo $unit
      done
    executable: /bin/bash
  register: _mesolith_outdated
  changed_when: false
  check_mode: false

- name: Read the node's address
  ansible.builtin.slurp:
    src: "{{ _mesolith_dir }}/node.json"
  register: _mesolith_profile

- name: Wait for a leader
  ansible.builtin.command: "{{ _mesolith_quorum }} show"
  register: _mesolith_initial
  until: _mesolith_initial.rc == 0
  retries: "{{ mesolith_retries }}"
  delay: 5
  changed_when: false
  check_mode: false
  when: _mesolith_is_master | bool

- name: Record the restarts
  ansible.builtin.set_fact:
    _mesolith_restart_master: "{{ 'mesolith-master' in _mesolith_outdated.stdout_lines }}"
    _mesolith_restart_agent: "{{ 'mesolith-agent' in _mesolith_outdated.stdout_lines }}"
    _mesolith_leads: >-
      {{ (_mesolith_initial.stdout | default('{"members": []}') | from_json).members
         | selectattr('leader') | selectattr('address', 'eq', _mesolith_address) | list | length > 0 }}

# Every host includes every step and skips those of the others, which keeps the steps in order.
- name: Restart the masters, the leader last
  ansible.builtin.include_tasks: restart_master.yml
  loop: >-
    {{ ansible_play_batch | map('extract', hostvars) | selectattr('_mesolith_restart_master', 'defined') | selectattr('_mesolith_restart_master')
       | sort(attribute='_mesolith_leads') | map(attribute='inventory_hostname') | list }}
  loop_control:
    loop_var: _mesolith_turn

# If an earlier run left a batch down, this fails before the next batch restarts.
- name: Wait for the other agents
  ansible.builtin.import_tasks: wait_agent.yml
  when: _mesolith_is_agent | bool and not _mesolith_restart_agent | bool

- name: Restart the agents in batches
  ansible.builtin.include_tasks: restart_agents.yml
  loop: >-
    {{ ansible_play_batch | map('extract', hostvars) | selectattr('_mesolith_restart_agent', 'defined') | selectattr('_mesolith_restart_agent')
       | map(attribute='inventory_hostname') | batch(mesolith_agents_per_batch | int) | list }}
  loop_control:
    loop_var: _mesolith_batch
