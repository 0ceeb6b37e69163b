<configuration>
  <appender name="console" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d{HH:mm:ss} %p %.-300m%n</pattern></encoder>
  </appender>
  <root level="${level:-INFO}"><appender-ref ref="console"/></root>
</configuration>
