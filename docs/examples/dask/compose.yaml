# An adaptive Dask cluster for a namespace. Its workers are the tasks of the framework `dask`, which scaler.py runs.
# Set MESOLITH_NAMESPACE, and run a computation with: mesolith compose run job
services:
  scheduler:
    image: &image mesolith.internal/${MESOLITH_NAMESPACE:?}/dask
    build:
      context: .
      additional_contexts: {library: "${MESOLITH_REPOSITORY:-../../..}/protocol/python"}
    command: [dask, scheduler, --no-dashboard]
    expose: [8786]
    restart: always
    # The workers are outside this project.
    x-mesolith: {allow: "/${MESOLITH_NAMESPACE}", scratch: true}

  # It has no state, so a restart interrupts no computation.
  scaler:
    image: *image
    command: [python, /scaler.py]
    environment:
      WORKER_IMAGE: *image
      WORKER_CPUS: 1
      WORKER_MEM: 1024 # MiB
      WORKERS_MAX: 20
      IDLE_SECONDS: 30
      LIFETIME_SECONDS: 600
    volumes: ["./scaler.py:/scaler.py:ro"]
    depends_on: [scheduler]
    restart: always
    x-mesolith: {identity: true, scratch: true}

  job:
    image: *image
    command: [python, /job.py]
    volumes: ["./job.py:/job.py:ro"]
    profiles: [job]
