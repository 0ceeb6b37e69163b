---
- name: Restart one master
  when: inventory_hostname == _mesolith_turn
  any_errors_fatal: true
  vars:
    members: "{{ (_mesolith_before.stdout | from_json).members }}"
    others: "{{ members | rejectattr('address', 'eq', _mesolith_address) | list }}"
  block:
    - name: Wait until all other masters are reachable
      ansible.builtin.command: "{{ _mesolith_quorum }} show"
      register: _mesolith_before
      until: >-
        _mesolith_before.rc == 0 and (_mesolith_before.stdout | from_json).members
        | rejectattr('address', 'eq', _mesolith_address) | rejectattr('reachable') | list | length == 0
      retries: "{{ mesolith_retries }}"
      delay: 5
      changed_when: false
      check_mode: false

    - name: Transfer leadership
      ansible.builtin.command: >-
        {{ _mesolith_quorum }} transfer {{ (others | selectattr('voter') | first).node }}
      when: others | selectattr('voter') | list | length > 0 and others | selectattr('leader') | list | length == 0
      changed_when: true

    - name: Restart the master
      ansible.builtin.systemd:
        name: mesolith-master
        state: restarted

    # The request goes to the restarted master, so it also fails while that master has no leader.
    - name: Wait until the master has caught up
      ansible.builtin.command: "{{ _mesolith_quorum }} --master {{ _mesolith_address }} show"
      register: _mesolith_after
      until: >-
        _mesolith_after.rc == 0 and (_mesolith_after.stdout | from_json).members
        | selectattr('address', 'eq', _mesolith_address) | selectattr('reachable')
        | selectattr('matched_index', 'ge', (_mesolith_before.stdout | from_json).committed_index) | list | length == 1
      retries: "{{ mesolith_retries }}"
      delay: 5
      changed_when: false
      when: not ansible_check_mode
