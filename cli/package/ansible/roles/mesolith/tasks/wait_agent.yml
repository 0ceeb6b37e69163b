---
# On a node, this changes nothing and waits until the leader has its daemons.
- name: Wait until the agent is registered
  ansible.builtin.command: mesolith join
  changed_when: false
  when: not ansible_check_mode
