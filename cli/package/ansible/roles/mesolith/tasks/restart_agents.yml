---
- name: Restart a batch of agents
  when: inventory_hostname in _mesolith_batch
  any_errors_fatal: true
  block:
    - name: Restart the agent
      ansible.builtin.systemd:
        name: mesolith-agent
        state: restarted

    - name: Wait for the batch
      ansible.builtin.import_tasks: wait_agent.yml
