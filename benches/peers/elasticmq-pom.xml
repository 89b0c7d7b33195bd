<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>peers</groupId><artifactId>elasticmq-peer</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.elasticmq</groupId><artifactId>elasticmq-server_2.13</artifactId><version>${elasticmq.version}</version></dependency>
  </dependencies>
</project>
