<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="gate, clusters" tests="6" failures="3" errors="0" skipped="3">
  <testcase classname="gate.clusters" name="verdict">
    <failure message="worse: response_p50_ms by +49.67 % at first and by +64.44 %; response_p99_ms by +313.58 % at first and by +516.70 % in the 10 confirmation blocks">worse: response_p50_ms by +49.67 % at first and by +64.44 %; response_p99_ms by +313.58 % at first and by +516.70 % in the 10 confirmation blocks</failure>
  </testcase>
  <testcase classname="gate.clusters" name="response_p50_ms">
    <failure message="0.3072 ms → 0.45593 ms (+49.67 % [+38.25, +62.27])">0.3072 ms → 0.45593 ms (+49.67 % [+38.25, +62.27])</failure>
    <system-out>0.3072 ms → 0.45593 ms (+49.67 % [+38.25, +62.27])</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="response_p99_ms">
    <failure message="1.8744 ms → 8.5934 ms (+313.58 % [+152.30, +540.03])">1.8744 ms → 8.5934 ms (+313.58 % [+152.30, +540.03])</failure>
    <system-out>1.8744 ms → 8.5934 ms (+313.58 % [+152.30, +540.03])</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="response_p999_ms">
    <skipped message="ADVISORY: 4.3622 ms → 10.437 ms (+139.25 %): informational">ADVISORY: 4.3622 ms → 10.437 ms (+139.25 %): informational</skipped>
    <system-out>4.3622 ms → 10.437 ms (+139.25 %)</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="throughput">
    <skipped message="ADVISORY: 1998.1 records/s → 1999.9 records/s (+0.09 %): informational">ADVISORY: 1998.1 records/s → 1999.9 records/s (+0.09 %): informational</skipped>
    <system-out>1998.1 records/s → 1999.9 records/s (+0.09 %)</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="client_cpu">
    <skipped message="ADVISORY: 231.64 cpu-s/Mrecord → 211.35 cpu-s/Mrecord (-8.76 %): informational">ADVISORY: 231.64 cpu-s/Mrecord → 211.35 cpu-s/Mrecord (-8.76 %): informational</skipped>
    <system-out>231.64 cpu-s/Mrecord → 211.35 cpu-s/Mrecord (-8.76 %)</system-out>
  </testcase>
</testsuite>
