# A Snakemake profile that runs each rule as a Mesolith job. See docs/reference/jobs/runs.md.
executor: cluster-generic
cluster-generic-submit-cmd: mesolith-submit {rule} {threads} {resources.mem_mb}
cluster-generic-status-cmd: mesolith-status
cluster-generic-cancel-cmd: mesolith-cancel
default-resources:
  mem_mb: 512
# The tasks use the image's Snakemake, and its own cache.
shared-fs-usage: [persistence, input-output, sources, storage-local-copies]
jobs: 50
latency-wait: 60
