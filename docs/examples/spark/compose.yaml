# A standalone Spark cluster with two workers. Run the driver as a job with: mesolith compose run job
services:
  master:
    image: apache/spark:4.3.0
    command: [/opt/spark/bin/spark-class, org.apache.spark.deploy.master.Master, --host, master]
    environment:
      # Running applications survive a restart of the master, which then waits 20 seconds for its former workers.
      SPARK_DAEMON_JAVA_OPTS: >-
        -Dspark.deploy.recoveryMode=FILESYSTEM -Dspark.deploy.recoveryDirectory=/opt/spark/work-dir -Dspark.deploy.recoveryTimeout=20
    volumes: [master:/opt/spark/work-dir]
    expose: [7077]
    x-mesolith: {scratch: true}

  worker:
    image: apache/spark:4.3.0
    command: [/opt/spark/bin/spark-class, org.apache.spark.deploy.worker.Worker, "spark://master:7077"]
    environment: {SPARK_WORKER_CORES: 2, SPARK_WORKER_MEMORY: 2g}
    expose: [8081]
    deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}
    x-mesolith: {members: true, scratch: true}

  job:
    image: apache/spark:4.3.0
    command: [/opt/spark/bin/spark-submit, --master, "spark://master:7077", /job.py]
    volumes: ["./job.py:/job.py:ro"]
    profiles: [job]

volumes:
  master:
