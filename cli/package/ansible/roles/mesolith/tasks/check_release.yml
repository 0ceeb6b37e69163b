---
# Only running daemons count, because a cluster of any release can be upgraded after a full stop.
- name: Read the releases of the running daemons
  ansible.builtin.shell:
    cmd: |
      set -eo pipefail
      for unit in mesolith-master mesolith-agent; do
        pid=$(systemctl show --value --property MainPID $unit)
        [ "$pid" = 0 ] || echo "$unit $(/proc/$pid/exe --version | cut -d ' ' -f 2)"
      done
    executable: /bin/bash
  register: _mesolith_running
  changed_when: false
  check_mode: false

# The nodes include those outside the play. Masters without a leader cannot list them, and the role must still repair those.
- name: Read the feature level and the releases of all nodes
  ansible.builtin.command: "{{ item }}"
  loop:
    - "{{ _mesolith_quorum }} show"
    - "{{ _mesolith_cli }} node list --json"
  register: _mesolith_cluster
  changed_when: false
  failed_when: false
  check_mode: false
  when: "'mesolith-master' in _mesolith_running.stdout"

- name: Reject a cluster that is older than the previous release
  vars:
    quorum: "{{ _mesolith_cluster.results[0].stdout | default('{}', true) | from_json }}"
    listed: "{{ _mesolith_cluster.results[1].stdout | default('{}', true) | from_json }}"
    releases: >-
      {{ _mesolith_running.stdout_lines | map('split') | map('last') | list
         + listed.nodes | default([]) | selectattr('release', 'defined') | map(attribute='release') | select | list }}
  ansible.builtin.assert:
    that:
      - quorum.feature_level | default(_mesolith_oldest_level) >= _mesolith_oldest_level
      - releases | select('version', _mesolith_oldest_release, '<') | list | length == 0
    fail_msg: >-
      A rolling upgrade requires {{ _mesolith_oldest_release }} at feature level {{ _mesolith_oldest_level }}, but the cluster runs
      {{ releases | unique | sort | join(' and ') }}{{ ' at feature level ' ~ quorum.feature_level if 'feature_level' in quorum else '' }}.
      Upgrade all hosts to {{ _mesolith_oldest_release }} first, with the role of that release and no max_feature_level, or stop all
      daemons and run this again.
    quiet: true
