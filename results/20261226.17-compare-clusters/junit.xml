<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="gate, clusters" tests="6" failures="0" errors="0" skipped="5">
  <testcase classname="gate.clusters" name="verdict">
    <skipped message="INCONCLUSIVE: after 30 blocks, a regression is neither shown nor ruled out for response_p99_ms; in the control, A differs too much from itself in response_p99_ms">INCONCLUSIVE: after 30 blocks, a regression is neither shown nor ruled out for response_p99_ms; in the control, A differs too much from itself in response_p99_ms</skipped>
  </testcase>
  <testcase classname="gate.clusters" name="response_p50_ms">
    <system-out>0.29517 ms → 0.29517 ms (+1.45 % [-3.72, +5.54])</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="response_p99_ms">
    <skipped message="INCONCLUSIVE: 1.4423 ms → 1.282 ms (-4.94 % [-30.61, +28.46])">INCONCLUSIVE: 1.4423 ms → 1.282 ms (-4.94 % [-30.61, +28.46])</skipped>
    <system-out>1.4423 ms → 1.282 ms (-4.94 % [-30.61, +28.46])</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="response_p999_ms">
    <skipped message="ADVISORY: 4.3274 ms → 4.2639 ms (-1.47 %): informational">ADVISORY: 4.3274 ms → 4.2639 ms (-1.47 %): informational</skipped>
    <system-out>4.3274 ms → 4.2639 ms (-1.47 %)</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="throughput">
    <skipped message="ADVISORY: 1999.5 records/s → 1999.5 records/s (-0.00 %): informational">ADVISORY: 1999.5 records/s → 1999.5 records/s (-0.00 %): informational</skipped>
    <system-out>1999.5 records/s → 1999.5 records/s (-0.00 %)</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="client_cpu">
    <skipped message="ADVISORY: 230.95 cpu-s/Mrecord → 231.18 cpu-s/Mrecord (+0.10 %): informational">ADVISORY: 230.95 cpu-s/Mrecord → 231.18 cpu-s/Mrecord (+0.10 %): informational</skipped>
    <system-out>230.95 cpu-s/Mrecord → 231.18 cpu-s/Mrecord (+0.10 %)</system-out>
  </testcase>
</testsuite>
