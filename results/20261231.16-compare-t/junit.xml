<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="gate, time" tests="25" failures="2" errors="0" skipped="16">
  <testcase classname="gate.time" name="verdict">
    <failure message="broker CPU to consume 0.699 to 0.867 s per million records">broker CPU to consume 0.699 to 0.867 s per million records</failure>
  </testcase>
  <testcase classname="gate.time" name="produce_cpu_s_per_million">
    <skipped message="INCONCLUSIVE: 2518.3 cpu-s/Mrecord → 2565 cpu-s/Mrecord (-7.2 to +16.3 %)">INCONCLUSIVE: 2518.3 cpu-s/Mrecord → 2565 cpu-s/Mrecord (-7.2 to +16.3 %)</skipped>
    <system-out>2518.3 cpu-s/Mrecord → 2565 cpu-s/Mrecord (-7.2 to +16.3 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_s_per_million">
    <failure message="0.69898 cpu-s/Mrecord → 0.86661 cpu-s/Mrecord (+1.0 to +17.2 %)">0.69898 cpu-s/Mrecord → 0.86661 cpu-s/Mrecord (+1.0 to +17.2 %)</failure>
    <system-out>0.69898 cpu-s/Mrecord → 0.86661 cpu-s/Mrecord (+1.0 to +17.2 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="records_per_s">
    <system-out>115162 records/s → 114015 records/s (-6.8 to +9.2 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="burst_cpu_s_per_million">
    <system-out>6.2872 cpu-s/Mrecord → 6.2206 cpu-s/Mrecord (-4.7 to +3.1 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_p50_ms">
    <system-out>2.5498 ms → 2.5324 ms (-7.0 to +4.0 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_p99_ms">
    <system-out>10.15 ms → 9.0563 ms (-28.0 to +8.4 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="sustained_records_per_s">
    <system-out>59776 records/s → 62351 records/s (-5.2 to +22.3 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="disk_traffic">
    <skipped message="ADVISORY: 2.2554 B/replica-B → 1.3654 B/replica-B (-39.46 %): informational">ADVISORY: 2.2554 B/replica-B → 1.3654 B/replica-B (-39.46 %): informational</skipped>
    <system-out>2.2554 B/replica-B → 1.3654 B/replica-B (-39.46 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_p50">
    <skipped message="ADVISORY: 2.1217 ms → 2.1924 ms (+3.33 %): informational">ADVISORY: 2.1217 ms → 2.1924 ms (+3.33 %): informational</skipped>
    <system-out>2.1217 ms → 2.1924 ms (+3.33 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_p999">
    <skipped message="ADVISORY: 7.467 ms → 6.8321 ms (-8.50 %): informational">ADVISORY: 7.467 ms → 6.8321 ms (-8.50 %): informational</skipped>
    <system-out>7.467 ms → 6.8321 ms (-8.50 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_max">
    <skipped message="ADVISORY: 7.467 ms → 6.8321 ms (-8.50 %): informational">ADVISORY: 7.467 ms → 6.8321 ms (-8.50 %): informational</skipped>
    <system-out>7.467 ms → 6.8321 ms (-8.50 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="fsync_mean">
    <skipped message="ADVISORY: 0.85799 ms → 0.70533 ms (-17.79 %): informational">ADVISORY: 0.85799 ms → 0.70533 ms (-17.79 %): informational</skipped>
    <system-out>0.85799 ms → 0.70533 ms (-17.79 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="entries_per_sync">
    <skipped message="ADVISORY: 2.0764 entries → 2 entries (-3.68 %): informational">ADVISORY: 2.0764 entries → 2 entries (-3.68 %): informational</skipped>
    <system-out>2.0764 entries → 2 entries (-3.68 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="objects_per_batch">
    <skipped message="ADVISORY: 525.88 objects → 537.06 objects (+2.13 %): informational">ADVISORY: 525.88 objects → 537.06 objects (+2.13 %): informational</skipped>
    <system-out>525.88 objects → 537.06 objects (+2.13 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_cpu_1">
    <skipped message="ADVISORY: 842.76 cpu-s/Mrecord → 849.18 cpu-s/Mrecord (+0.76 %): informational">ADVISORY: 842.76 cpu-s/Mrecord → 849.18 cpu-s/Mrecord (+0.76 %): informational</skipped>
    <system-out>842.76 cpu-s/Mrecord → 849.18 cpu-s/Mrecord (+0.76 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_cpu_2">
    <skipped message="ADVISORY: 816.08 cpu-s/Mrecord → 819.88 cpu-s/Mrecord (+0.47 %): informational">ADVISORY: 816.08 cpu-s/Mrecord → 819.88 cpu-s/Mrecord (+0.47 %): informational</skipped>
    <system-out>816.08 cpu-s/Mrecord → 819.88 cpu-s/Mrecord (+0.47 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_cpu_3">
    <skipped message="ADVISORY: 843.87 cpu-s/Mrecord → 856.43 cpu-s/Mrecord (+1.49 %): informational">ADVISORY: 843.87 cpu-s/Mrecord → 856.43 cpu-s/Mrecord (+1.49 %): informational</skipped>
    <system-out>843.87 cpu-s/Mrecord → 856.43 cpu-s/Mrecord (+1.49 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_1">
    <skipped message="ADVISORY: 0.24654 cpu-s/Mrecord → 0.31933 cpu-s/Mrecord (+29.53 %): informational">ADVISORY: 0.24654 cpu-s/Mrecord → 0.31933 cpu-s/Mrecord (+29.53 %): informational</skipped>
    <system-out>0.24654 cpu-s/Mrecord → 0.31933 cpu-s/Mrecord (+29.53 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_2">
    <skipped message="ADVISORY: 0.22431 cpu-s/Mrecord → 0.26939 cpu-s/Mrecord (+20.10 %): informational">ADVISORY: 0.22431 cpu-s/Mrecord → 0.26939 cpu-s/Mrecord (+20.10 %): informational</skipped>
    <system-out>0.22431 cpu-s/Mrecord → 0.26939 cpu-s/Mrecord (+20.10 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_3">
    <skipped message="ADVISORY: 0.21283 cpu-s/Mrecord → 0.25465 cpu-s/Mrecord (+19.65 %): informational">ADVISORY: 0.21283 cpu-s/Mrecord → 0.25465 cpu-s/Mrecord (+19.65 %): informational</skipped>
    <system-out>0.21283 cpu-s/Mrecord → 0.25465 cpu-s/Mrecord (+19.65 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_rss">
    <skipped message="ADVISORY: 355299328 B → 362729472 B (+2.09 %): informational">ADVISORY: 355299328 B → 362729472 B (+2.09 %): informational</skipped>
    <system-out>355299328 B → 362729472 B (+2.09 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="client_cpu">
    <skipped message="ADVISORY: 4.8809 cpu-s/Mrecord → 4.9204 cpu-s/Mrecord (+0.81 %): informational">ADVISORY: 4.8809 cpu-s/Mrecord → 4.9204 cpu-s/Mrecord (+0.81 %): informational</skipped>
    <system-out>4.8809 cpu-s/Mrecord → 4.9204 cpu-s/Mrecord (+0.81 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="stalls">
    <system-out>0 blocks → 0 blocks (-)</system-out>
  </testcase>
  <testcase classname="gate.time" name="pooled_p99_ms">
    <system-out>28.165 ms → 21.161 ms (-24.87 %)</system-out>
  </testcase>
</testsuite>
