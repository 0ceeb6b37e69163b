"""A cluster of Apache Mesos and Mesolith daemons, and a workload that must survive the switch between them."""
