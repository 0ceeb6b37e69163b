---
# New secrets would cut each restarted daemon off from the others.
- name: Read the installed CA's checksum
  ansible.builtin.stat:
    path: /etc/mesolith/ca.pem
    get_mime: false
    get_attributes: false
  register: _mesolith_installed

- name: Refuse to replace the secrets of an installed cluster
  ansible.builtin.fail:
    msg: This host is installed, but {{ mesolith_secrets_dir }} lacks the cluster's secrets. Restore them, or set mesolith_secrets_dir.
  vars:
    files: "{{ [mesolith_secrets_dir] | product(['/ca.pem', '/admin.json', '/agent.json', '/master.json']) | map('join') | list }}"
    ca: "{{ lookup('ansible.builtin.file', files[0], rstrip=false) if files[0] is exists else '' }}"
  when:
    - _mesolith_installed.stat.exists and not mesolith_replace_secrets | bool
    - files | reject('exists') | list | length > 0 or ca | hash('sha1') != _mesolith_installed.stat.checksum

- name: Create files on the controller
  delegate_to: localhost
  become: false
  vars:
    ansible_become: false
  block:
    - name: Create the CA
      ansible.builtin.shell:
        cmd: |
          set -e; umask 077; mkdir -p {{ mesolith_secrets_dir | quote }}; cd {{ mesolith_secrets_dir | quote }}
          if [ -e ca.key ]; then echo 'ca.key exists without ca.pem; restore ca.pem' >&2; exit 1; fi
          openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=mesolith-ca -keyout ca.key -out ca.pem
        creates: "{{ mesolith_secrets_dir }}/ca.pem"
      run_once: true

    - name: Create credentials
      ansible.builtin.shell:
        cmd: |
          set -e; umask 077; secret=$(openssl rand -hex 24)
          printf '{"principal": "%s", "secret": "%s"}\n' {{ item }} "$secret" >{{ mesolith_secrets_dir | quote }}/{{ item }}.json
        creates: "{{ mesolith_secrets_dir }}/{{ item }}.json"
      loop: [admin, agent, master]
      run_once: true

    - name: Issue a certificate
      ansible.builtin.shell:
        cmd: |
          set -e; umask 077; cd {{ mesolith_secrets_dir | quote }}; mkdir -p hosts
          file=hosts/{{ _mesolith_name }}
          echo subjectAltName={{ 'IP' if _mesolith_name is match('[0-9.]+$') else 'DNS' }}:{{ _mesolith_name }} >$file.ext
          openssl req -newkey rsa:2048 -nodes -subj /CN=mesolith-host -keyout $file.new -out $file.csr
          openssl x509 -req -in $file.csr -CA ca.pem -CAkey ca.key -set_serial 0x$(openssl rand -hex 16) \
            -days {{ mesolith_certificate_days | int }} -extfile $file.ext >>$file.new
          rm $file.csr $file.ext
          mv $file.new $file.pem
        creates: "{{ mesolith_secrets_dir }}/hosts/{{ _mesolith_name }}.pem"
