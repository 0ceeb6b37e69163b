---
- name: Find the masters that are nodes
  ansible.builtin.stat:
    path: "{{ _mesolith_dir }}/node.json"
    get_checksum: false
  delegate_to: "{{ item }}"
  loop: "{{ _mesolith_masters }}"
  register: _mesolith_found
  run_once: true

- name: Choose the master that creates tokens
  ansible.builtin.set_fact:
    _mesolith_existing: "{{ _mesolith_found.results | selectattr('stat.exists') | map(attribute='item') | list }}"

- name: Refuse to create a second cluster
  ansible.builtin.fail:
    msg: This host is a node, but no host in {{ mesolith_masters_group }} is. Restore the masters first.
  when: _mesolith_node.stat.exists and _mesolith_existing | length == 0

- name: Create the cluster, and revoke the tokens that it prints
  ansible.builtin.shell:
    cmd: |
      set -eo pipefail
      printed=$(mesolith init {{ _mesolith_host_flags | map('quote') | join(' ') }})
      ids=$(echo "$printed" | grep '^mesolith join' | cut -d. -f3)
      for id in $ids; do {{ _mesolith_cli }} node token revoke "$id"; done
    executable: /bin/bash
  when: _mesolith_existing | length == 0 and inventory_hostname == _mesolith_masters[0]
  changed_when: true

# A stopped master must run before it can create a token.
- name: Start and enable the daemons
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: started
    enabled: true
  loop: "{{ _mesolith_units }}"
  when: _mesolith_node.stat.exists

- name: Join
  when:
    - not _mesolith_node.stat.exists and not ansible_check_mode
    - _mesolith_existing | length > 0 or inventory_hostname != _mesolith_masters[0]
  vars:
    issuer: "{{ (_mesolith_existing + _mesolith_masters) | first }}"
  block:
    - name: Create a join token
      ansible.builtin.command: >-
        {{ _mesolith_cli }} node token create --json --ttl=1hrs --role={{ 'master' if _mesolith_is_master | bool else 'agent' }}
      delegate_to: "{{ issuer }}"
      register: _mesolith_token
      changed_when: true
      no_log: true

    - name: Join the cluster
      ansible.builtin.command:
        argv: "{{ ['mesolith', 'join', '-'] + _mesolith_host_flags }}"
        stdin: "{{ (_mesolith_token.stdout | from_json).token }}"
      changed_when: true

  always:
    - name: Revoke the join token
      ansible.builtin.command: "{{ _mesolith_cli }} node token revoke {{ (_mesolith_token.stdout | from_json).id }}"
      delegate_to: "{{ issuer }}"
      when: _mesolith_token.rc | default(1) == 0
      changed_when: true
