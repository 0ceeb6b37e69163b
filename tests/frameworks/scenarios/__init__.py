"""One scenario per framework. Each takes the testbed and the location of the installed framework."""

from . import aurora, cassandra, chronos, elasticsearch, flink, hadoop, kafka, marathon, singularity, storm

SCENARIOS = {
    "marathon": marathon.run,
    "chronos": chronos.run,
    "aurora": aurora.run,
    "singularity": singularity.run,
    "kafka": kafka.run,
    "elasticsearch": elasticsearch.run,
    "cassandra": cassandra.run,
    "storm": storm.run,
    "hadoop": hadoop.run,
    "flink": flink.run,
}
