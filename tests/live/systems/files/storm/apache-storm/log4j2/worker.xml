<Configuration>
  <Appenders>
    <Console name="console"><PatternLayout pattern="%d{HH:mm:ss} %p %c{1}: %.-400m%n"/></Console>
    <File name="file" fileName="/logs/workers.log"><PatternLayout pattern="%m%n"/></File>
  </Appenders>
  <Loggers>
    <!-- The output of a worker returns through this logger. -->
    <Logger name="STDERR" level="info" additivity="false"><AppenderRef ref="file"/></Logger>
    <Logger name="org.apache.storm.shade" level="error"/>
    <Root level="info"><AppenderRef ref="console"/></Root>
  </Loggers>
</Configuration>
