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

    - name: Create secrets
      ansible.builtin.import_tasks: secrets.yml

    - name: Install and configure
      ansible.builtin.import_tasks: install.yml

    - name: Start and restart
      ansible.builtin.import_tasks: start.yml
