<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="gate, time" tests="25" failures="2" errors="0" skipped="17">
  <testcase classname="gate.time" name="verdict">
    <failure message="broker CPU to consume 0.768 to 0.855 s per million records">broker CPU to consume 0.768 to 0.855 s per million records</failure>
  </testcase>
  <testcase classname="gate.time" name="produce_cpu_s_per_million">
    <skipped message="INCONCLUSIVE: 2117.4 cpu-s/Mrecord → 2314.5 cpu-s/Mrecord (+0.1 to +19.8 %)">INCONCLUSIVE: 2117.4 cpu-s/Mrecord → 2314.5 cpu-s/Mrecord (+0.1 to +19.8 %)</skipped>
    <system-out>2117.4 cpu-s/Mrecord → 2314.5 cpu-s/Mrecord (+0.1 to +19.8 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_s_per_million">
    <failure message="0.76821 cpu-s/Mrecord → 0.85496 cpu-s/Mrecord (+2.1 to +12.0 %)">0.76821 cpu-s/Mrecord → 0.85496 cpu-s/Mrecord (+2.1 to +12.0 %)</failure>
    <system-out>0.76821 cpu-s/Mrecord → 0.85496 cpu-s/Mrecord (+2.1 to +12.0 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="records_per_s">
    <skipped message="INCONCLUSIVE: 129813 records/s → 131454 records/s (-9.9 to +5.0 %)">INCONCLUSIVE: 129813 records/s → 131454 records/s (-9.9 to +5.0 %)</skipped>
    <system-out>129813 records/s → 131454 records/s (-9.9 to +5.0 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="burst_cpu_s_per_million">
    <system-out>5.5769 cpu-s/Mrecord → 5.4201 cpu-s/Mrecord (-7.5 to +10.1 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_p50_ms">
    <system-out>1.8627 ms → 2.0163 ms (-4.4 to +8.7 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_p99_ms">
    <system-out>7.6513 ms → 8.5811 ms (-15.6 to +29.6 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="sustained_records_per_s">
    <system-out>68138 records/s → 72399 records/s (-4.9 to +16.7 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="disk_traffic">
    <skipped message="ADVISORY: 1.242 B/replica-B → 2.1237 B/replica-B (+70.99 %): informational">ADVISORY: 1.242 B/replica-B → 2.1237 B/replica-B (+70.99 %): informational</skipped>
    <system-out>1.242 B/replica-B → 2.1237 B/replica-B (+70.99 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_p50">
    <skipped message="ADVISORY: 1.8627 ms → 2.0163 ms (+8.25 %): informational">ADVISORY: 1.8627 ms → 2.0163 ms (+8.25 %): informational</skipped>
    <system-out>1.8627 ms → 2.0163 ms (+8.25 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_p999">
    <skipped message="ADVISORY: 11.055 ms → 10.633 ms (-3.82 %): informational">ADVISORY: 11.055 ms → 10.633 ms (-3.82 %): informational</skipped>
    <system-out>11.055 ms → 10.633 ms (-3.82 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="response_max">
    <skipped message="ADVISORY: 11.055 ms → 10.633 ms (-3.82 %): informational">ADVISORY: 11.055 ms → 10.633 ms (-3.82 %): informational</skipped>
    <system-out>11.055 ms → 10.633 ms (-3.82 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="fsync_mean">
    <skipped message="ADVISORY: 0.41516 ms → 0.45723 ms (+10.13 %): informational">ADVISORY: 0.41516 ms → 0.45723 ms (+10.13 %): informational</skipped>
    <system-out>0.41516 ms → 0.45723 ms (+10.13 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="entries_per_sync">
    <skipped message="ADVISORY: 2.0268 entries → 2.0269 entries (+0.01 %): informational">ADVISORY: 2.0268 entries → 2.0269 entries (+0.01 %): informational</skipped>
    <system-out>2.0268 entries → 2.0269 entries (+0.01 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="objects_per_batch">
    <skipped message="ADVISORY: 415.95 objects → 482.93 objects (+16.10 %): informational">ADVISORY: 415.95 objects → 482.93 objects (+16.10 %): informational</skipped>
    <system-out>415.95 objects → 482.93 objects (+16.10 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_cpu_1">
    <skipped message="ADVISORY: 706.99 cpu-s/Mrecord → 759.5 cpu-s/Mrecord (+7.43 %): informational">ADVISORY: 706.99 cpu-s/Mrecord → 759.5 cpu-s/Mrecord (+7.43 %): informational</skipped>
    <system-out>706.99 cpu-s/Mrecord → 759.5 cpu-s/Mrecord (+7.43 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_cpu_2">
    <skipped message="ADVISORY: 728.39 cpu-s/Mrecord → 743.48 cpu-s/Mrecord (+2.07 %): informational">ADVISORY: 728.39 cpu-s/Mrecord → 743.48 cpu-s/Mrecord (+2.07 %): informational</skipped>
    <system-out>728.39 cpu-s/Mrecord → 743.48 cpu-s/Mrecord (+2.07 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_cpu_3">
    <skipped message="ADVISORY: 708.13 cpu-s/Mrecord → 781.1 cpu-s/Mrecord (+10.31 %): informational">ADVISORY: 708.13 cpu-s/Mrecord → 781.1 cpu-s/Mrecord (+10.31 %): informational</skipped>
    <system-out>708.13 cpu-s/Mrecord → 781.1 cpu-s/Mrecord (+10.31 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_1">
    <skipped message="ADVISORY: 0.27872 cpu-s/Mrecord → 0.30174 cpu-s/Mrecord (+8.26 %): informational">ADVISORY: 0.27872 cpu-s/Mrecord → 0.30174 cpu-s/Mrecord (+8.26 %): informational</skipped>
    <system-out>0.27872 cpu-s/Mrecord → 0.30174 cpu-s/Mrecord (+8.26 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_2">
    <skipped message="ADVISORY: 0.26243 cpu-s/Mrecord → 0.2868 cpu-s/Mrecord (+9.29 %): informational">ADVISORY: 0.26243 cpu-s/Mrecord → 0.2868 cpu-s/Mrecord (+9.29 %): informational</skipped>
    <system-out>0.26243 cpu-s/Mrecord → 0.2868 cpu-s/Mrecord (+9.29 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="consume_cpu_3">
    <skipped message="ADVISORY: 0.2209 cpu-s/Mrecord → 0.24141 cpu-s/Mrecord (+9.28 %): informational">ADVISORY: 0.2209 cpu-s/Mrecord → 0.24141 cpu-s/Mrecord (+9.28 %): informational</skipped>
    <system-out>0.2209 cpu-s/Mrecord → 0.24141 cpu-s/Mrecord (+9.28 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="broker_rss">
    <skipped message="ADVISORY: 1132384256 B → 1152876544 B (+1.81 %): informational">ADVISORY: 1132384256 B → 1152876544 B (+1.81 %): informational</skipped>
    <system-out>1132384256 B → 1152876544 B (+1.81 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="client_cpu">
    <skipped message="ADVISORY: 4.6034 cpu-s/Mrecord → 4.4621 cpu-s/Mrecord (-3.07 %): informational">ADVISORY: 4.6034 cpu-s/Mrecord → 4.4621 cpu-s/Mrecord (-3.07 %): informational</skipped>
    <system-out>4.6034 cpu-s/Mrecord → 4.4621 cpu-s/Mrecord (-3.07 %)</system-out>
  </testcase>
  <testcase classname="gate.time" name="stalls">
    <system-out>0 blocks → 0 blocks (-)</system-out>
  </testcase>
  <testcase classname="gate.time" name="pooled_p99_ms">
    <system-out>15.899 ms → 15.899 ms (=)</system-out>
  </testcase>
</testsuite>
