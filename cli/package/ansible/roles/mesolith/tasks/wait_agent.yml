---
- name: Wait until the agent is registered
  ansible.builtin.uri:
    url: https://{{ _mesolith_name }}:{{ mesolith_agent_port }}/metrics/snapshot
    ca_path: /etc/mesolith/ca.pem
    use_proxy: false
    url_username: "{{ _mesolith_admin.principal }}"
    url_password: "{{ _mesolith_admin.secret }}"
    force_basic_auth: true
  register: _mesolith_metrics
  until: _mesolith_metrics.json['slave/registered'] | default(0) == 1
  retries: "{{ mesolith_retries }}"
  delay: 5
  when: not ansible_check_mode
