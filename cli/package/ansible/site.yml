# Installs, reconfigures or upgrades a cluster. See docs/reference/cluster/ansible.md.
- name: Mesolith cluster
  hosts: mesolith_masters:mesolith_agents
  become: true
  gather_facts: false
  roles: [mesolith]
