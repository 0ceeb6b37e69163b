Configuration:
  Appenders:
    Console: {name: console, target: SYSTEM_ERR, PatternLayout: {pattern: "%d{ABSOLUTE} %p %m%n"}}
  Loggers:
    Root: {level: INFO, AppenderRef: [{ref: console}]}
