<!-- The library of AvroTool.java. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>flotilla</groupId><artifactId>serializer-tests</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.apache.avro</groupId><artifactId>avro</artifactId><version>1.12.2</version></dependency>
  </dependencies>
</project>
