<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="gate, time" tests="21" failures="0" errors="0" skipped="15">
  <testcase classname="gate.time" name="verdict"></testcase>
  <testcase classname="gate.time" name="produce_cpu_s_per_million">
    <system-out>23.157 cpu-s/Mrecord → 23.491 cpu-s/Mrecord (-0.66 % [-2.08, +3.08])</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_s_per_million">
    <system-out>0.69098 cpu-s/Mrecord → 0.70051 cpu-s/Mrecord (+0.54 % [-5.25, +5.71])</system-out>
  </testcase>
  <testcase classname="gate.time" name="records_per_s">
    <system-out>123298 records/s → 119852 records/s (-0.96 % [-5.80, +2.48])</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_p99_ms">
    <system-out>94.47 ms → 97.157 ms (+4.23 % [-10.15, +23.12])</system-out>
  </testcase>
  <testcase classname="gate.time" name="sustained_records_per_s">
    <system-out>20467 records/s → 97500 records/s (+364.10 % [+312.11, +438.15])</system-out>
  </testcase>
  <testcase classname="gate.time" name="disk_traffic">
    <skipped message="ADVISORY: 3.0525 B/replica-B → 1.2333 B/replica-B (-59.60 %): only printed">ADVISORY: 3.0525 B/replica-B → 1.2333 B/replica-B (-59.60 %): only printed</skipped>
    <system-out>3.0525 B/replica-B → 1.2333 B/replica-B (-59.60 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_p50">
    <skipped message="ADVISORY: 35061759 ns → 34783231 ns (-0.79 %): only printed">ADVISORY: 35061759 ns → 34783231 ns (-0.79 %): only printed</skipped>
    <system-out>35061759 ns → 34783231 ns (-0.79 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_p999">
    <skipped message="ADVISORY: 120356863 ns → 125665279 ns (+4.41 %): only printed">ADVISORY: 120356863 ns → 125665279 ns (+4.41 %): only printed</skipped>
    <system-out>120356863 ns → 125665279 ns (+4.41 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_max">
    <skipped message="ADVISORY: 130383871 ns → 136052735 ns (+4.35 %): only printed">ADVISORY: 130383871 ns → 136052735 ns (+4.35 %): only printed</skipped>
    <system-out>130383871 ns → 136052735 ns (+4.35 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="fsync_mean">
    <skipped message="ADVISORY: 2223083 ns → 2093203 ns (-5.84 %): only printed">ADVISORY: 2223083 ns → 2093203 ns (-5.84 %): only printed</skipped>
    <system-out>2223083 ns → 2093203 ns (-5.84 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="entries_per_sync">
    <skipped message="ADVISORY: 10.041 entries → 9.8414 entries (-1.98 %): only printed">ADVISORY: 10.041 entries → 9.8414 entries (-1.98 %): only printed</skipped>
    <system-out>10.041 entries → 9.8414 entries (-1.98 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="objects_per_batch">
    <skipped message="ADVISORY: 25.733 objects → 25.384 objects (-1.36 %): only printed">ADVISORY: 25.733 objects → 25.384 objects (-1.36 %): only printed</skipped>
    <system-out>25.733 objects → 25.384 objects (-1.36 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_cpu_1">
    <skipped message="ADVISORY: 7.9108 cpu-s/Mrecord → 8.0349 cpu-s/Mrecord (+1.57 %): only printed">ADVISORY: 7.9108 cpu-s/Mrecord → 8.0349 cpu-s/Mrecord (+1.57 %): only printed</skipped>
    <system-out>7.9108 cpu-s/Mrecord → 8.0349 cpu-s/Mrecord (+1.57 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_cpu_2">
    <skipped message="ADVISORY: 7.673 cpu-s/Mrecord → 7.8884 cpu-s/Mrecord (+2.81 %): only printed">ADVISORY: 7.673 cpu-s/Mrecord → 7.8884 cpu-s/Mrecord (+2.81 %): only printed</skipped>
    <system-out>7.673 cpu-s/Mrecord → 7.8884 cpu-s/Mrecord (+2.81 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_cpu_3">
    <skipped message="ADVISORY: 7.5898 cpu-s/Mrecord → 7.5424 cpu-s/Mrecord (-0.62 %): only printed">ADVISORY: 7.5898 cpu-s/Mrecord → 7.5424 cpu-s/Mrecord (-0.62 %): only printed</skipped>
    <system-out>7.5898 cpu-s/Mrecord → 7.5424 cpu-s/Mrecord (-0.62 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_1">
    <skipped message="ADVISORY: 0.26221 cpu-s/Mrecord → 0.25619 cpu-s/Mrecord (-2.29 %): only printed">ADVISORY: 0.26221 cpu-s/Mrecord → 0.25619 cpu-s/Mrecord (-2.29 %): only printed</skipped>
    <system-out>0.26221 cpu-s/Mrecord → 0.25619 cpu-s/Mrecord (-2.29 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_2">
    <skipped message="ADVISORY: 0.24724 cpu-s/Mrecord → 0.25868 cpu-s/Mrecord (+4.63 %): only printed">ADVISORY: 0.24724 cpu-s/Mrecord → 0.25868 cpu-s/Mrecord (+4.63 %): only printed</skipped>
    <system-out>0.24724 cpu-s/Mrecord → 0.25868 cpu-s/Mrecord (+4.63 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_3">
    <skipped message="ADVISORY: 0.17669 cpu-s/Mrecord → 0.1802 cpu-s/Mrecord (+1.99 %): only printed">ADVISORY: 0.17669 cpu-s/Mrecord → 0.1802 cpu-s/Mrecord (+1.99 %): only printed</skipped>
    <system-out>0.17669 cpu-s/Mrecord → 0.1802 cpu-s/Mrecord (+1.99 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_rss">
    <skipped message="ADVISORY: 701499392 B → 703191040 B (+0.24 %): only printed">ADVISORY: 701499392 B → 703191040 B (+0.24 %): only printed</skipped>
    <system-out>701499392 B → 703191040 B (+0.24 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="client_cpu">
    <skipped message="ADVISORY: 12.162 cpu-s/Mrecord → 12.318 cpu-s/Mrecord (+1.28 %): only printed">ADVISORY: 12.162 cpu-s/Mrecord → 12.318 cpu-s/Mrecord (+1.28 %): only printed</skipped>
    <system-out>12.162 cpu-s/Mrecord → 12.318 cpu-s/Mrecord (+1.28 %)</system-out>
  </testcase>
</testsuite>
