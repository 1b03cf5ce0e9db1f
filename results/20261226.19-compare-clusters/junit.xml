<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="gate, clusters" tests="6" failures="3" errors="0" skipped="3">
  <testcase classname="gate.clusters" name="verdict">
    <failure message="worse: response_p50_ms by +1067.69 % at first and by +1361.55 %; response_p99_ms by +928.35 % at first and by +1164.55 % in the 10 confirmation blocks">worse: response_p50_ms by +1067.69 % at first and by +1361.55 %; response_p99_ms by +928.35 % at first and by +1164.55 % in the 10 confirmation blocks</failure>
  </testcase>
  <testcase classname="gate.clusters" name="response_p50_ms">
    <failure message="0.33254 ms → 4.7063 ms (+1067.69 % [+821.87, +1383.04])">0.33254 ms → 4.7063 ms (+1067.69 % [+821.87, +1383.04])</failure>
    <system-out>0.33254 ms → 4.7063 ms (+1067.69 % [+821.87, +1383.04])</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="response_p99_ms">
    <failure message="1.4039 ms → 16.122 ms (+928.35 % [+329.80, +1335.74])">1.4039 ms → 16.122 ms (+928.35 % [+329.80, +1335.74])</failure>
    <system-out>1.4039 ms → 16.122 ms (+928.35 % [+329.80, +1335.74])</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="response_p999_ms">
    <skipped message="ADVISORY: 2.9839 ms → 18.26 ms (+511.94 %): informational">ADVISORY: 2.9839 ms → 18.26 ms (+511.94 %): informational</skipped>
    <system-out>2.9839 ms → 18.26 ms (+511.94 %)</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="throughput">
    <skipped message="ADVISORY: 1998.6 records/s → 1999.9 records/s (+0.06 %): informational">ADVISORY: 1998.6 records/s → 1999.9 records/s (+0.06 %): informational</skipped>
    <system-out>1998.6 records/s → 1999.9 records/s (+0.06 %)</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="client_cpu">
    <skipped message="ADVISORY: 256.66 cpu-s/Mrecord → 187.16 cpu-s/Mrecord (-27.08 %): informational">ADVISORY: 256.66 cpu-s/Mrecord → 187.16 cpu-s/Mrecord (-27.08 %): informational</skipped>
    <system-out>256.66 cpu-s/Mrecord → 187.16 cpu-s/Mrecord (-27.08 %)</system-out>
  </testcase>
</testsuite>
