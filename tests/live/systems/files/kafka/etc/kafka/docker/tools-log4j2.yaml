Configuration:
  Appenders:
    Console: {name: console, target: SYSTEM_ERR, PatternLayout: {pattern: "%d{ABSOLUTE} %p %m%n"}}
  Loggers:
    Root: {level: ERROR, AppenderRef: [{ref: console}]}
