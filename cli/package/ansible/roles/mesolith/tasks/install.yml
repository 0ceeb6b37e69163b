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

- name: Copy the certificates
  ansible.builtin.copy:
    src: "{{ mesolith_secrets_dir }}/{{ item.src }}"
    dest: /etc/mesolith/{{ item.dest }}
    mode: "{{ item.mode }}"
    directory_mode: "0755"
  diff: false
  loop:
    # The trailing slash of an empty `dest` makes the first copy create the directory.
    - {src: ca.pem, dest: "", mode: "0644"}
    - {src: "hosts/{{ _mesolith_name }}.pem", dest: host.pem, mode: "0600"}

- name: Write the credentials
  ansible.builtin.copy:
    content: "{{ item.value | to_nice_json }}\n"
    dest: /etc/mesolith/{{ item.key }}
    mode: "0600"
  no_log: true
  loop: "{{ _mesolith_daemons | map(attribute='files') | list | combine | dict2items }}"

- name: Write the flags
  ansible.builtin.template:
    src: defaults.j2
    dest: /etc/default/{{ item }}
    mode: "0600"
    backup: true
    validate: bash -c 'set -a; . "$0"; exec mesolith {{ daemon.name }} --check' %s
  # Flags can contain secrets.
  diff: false
  vars:
    daemon: "{{ _mesolith_daemons | selectattr('unit', 'eq', item) | first }}"
  loop: "{{ _mesolith_units }}"
