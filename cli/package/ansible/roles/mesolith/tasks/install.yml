---
- name: Copy the package
  ansible.builtin.copy:
    src: "{{ mesolith_deb }}"
    dest: /var/cache/mesolith.deb
    mode: "0644"
  when: mesolith_deb | length > 0

- name: Install the package
  ansible.builtin.apt:
    deb: /var/cache/mesolith.deb
  when: mesolith_deb | length > 0

# The package only recommends these, and Ansible installs no recommendations with it.
- name: Install what agents need for networks and image pulls
  when: _mesolith_is_agent | bool
  block:
    - name: Install iptables, nftables and CA certificates
      ansible.builtin.apt:
        name: [iptables, nftables, ca-certificates]
  rescue:
    - name: Retry with current package lists
      ansible.builtin.apt:
        name: [iptables, nftables, ca-certificates]
        update_cache: true

- name: Write the flags
  ansible.builtin.template:
    src: defaults.j2
    dest: /etc/default/mesolith-{{ daemon.name }}
    mode: "0600"
    # The variable stands in for the unit's --node-dir, whose files may not exist yet.
    validate: >-
      bash -c 'set -a; . "$0"; MESOLITH_ALLOW_UNAUTHENTICATED=true exec mesolith {{ daemon.name }} --check
      --work-dir=/var/lib/mesolith/{{ daemon.name }} {{ daemon.check }}' %s
  # Flags can contain secrets.
  diff: false
  vars:
    daemon: "{{ _mesolith_daemons | selectattr('name', 'eq', item) | first }}"
  loop: "{{ _mesolith_daemons | map(attribute='name') | list }}"
