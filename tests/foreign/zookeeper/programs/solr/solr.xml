<solr>
  <solrcloud>
    <str name="host">127.0.0.1</str>
    <str name="hostContext">solr</str>
    <int name="hostPort">8983</int>
  </solrcloud>
</solr>
