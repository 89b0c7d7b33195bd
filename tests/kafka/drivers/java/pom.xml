<!-- The libraries of Driver.java, and Kafka's tools. scripts/prepare-kafka sets kafka.version. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>flotilla</groupId><artifactId>kafka-tests</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>${kafka.version}</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-tools</artifactId><version>${kafka.version}</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>${kafka.version}</version></dependency>
  </dependencies>
</project>
