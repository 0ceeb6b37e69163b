---
- name: Manage the cluster
  # A failure on any host ends the run, so that no further daemon is restarted.
  any_errors_fatal: true
  block:
    - name: Check the inventory
      ansible.builtin.assert:
        that:
          - _mesolith_masters | length in [1, 3, 5, 7]
          - _mesolith_name is match('[A-Za-z0-9][A-Za-z0-9.-]*$')
        fail_msg: The group {{ mesolith_masters_group }} needs 1, 3, 5 or 7 hosts, and each host a DNS name or an IPv4 address.
        quiet: true

    - name: Check whether the host is a node
      ansible.builtin.stat:
        path: "{{ _mesolith_dir }}/node.json"
        get_checksum: false
      register: _mesolith_node

    - name: Check for a certificate that the cluster has not issued
      ansible.builtin.stat:
        path: /etc/mesolith/host.pem
        get_checksum: false
      register: _mesolith_foreign

    - name: Leave a cluster with its own certificates alone
      ansible.builtin.fail:
        msg: This host has its own certificate in /etc/mesolith, so it is no node of a managed cluster; see docs/reference/cluster/ansible.md.
      when: _mesolith_foreign.stat.exists

    - name: Check that the upgrade spans one release
      ansible.builtin.import_tasks: check_release.yml
      when: _mesolith_node.stat.exists

    - name: Install and configure
      ansible.builtin.import_tasks: install.yml

    - name: Create or join the cluster
      ansible.builtin.import_tasks: join.yml

    - name: Restart
      ansible.builtin.import_tasks: start.yml
      when: _mesolith_node.stat.exists or not ansible_check_mode
