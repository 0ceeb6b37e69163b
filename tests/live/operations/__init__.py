"""Generated sequences of an operator's commands, and a model of the code and the rows that each must leave."""
