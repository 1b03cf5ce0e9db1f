<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="gate, clusters" tests="6" failures="0" errors="0" skipped="6">
  <testcase classname="gate.clusters" name="verdict">
    <skipped message="INCONCLUSIVE: after 12 blocks, a regression is neither shown nor ruled out for records_per_s; in the control, A differs too much from itself in records_per_s">INCONCLUSIVE: after 12 blocks, a regression is neither shown nor ruled out for records_per_s; in the control, A differs too much from itself in records_per_s</skipped>
  </testcase>
  <testcase classname="gate.clusters" name="records_per_s">
    <skipped message="INCONCLUSIVE: 101346 records/s → 98973 records/s (-1.91 % [-7.22, +28.27])">INCONCLUSIVE: 101346 records/s → 98973 records/s (-1.91 % [-7.22, +28.27])</skipped>
    <system-out>101346 records/s → 98973 records/s (-1.91 % [-7.22, +28.27])</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="response_p50_ms">
    <skipped message="ADVISORY: 72.712 ms → 72.974 ms (+0.36 %): informational">ADVISORY: 72.712 ms → 72.974 ms (+0.36 %): informational</skipped>
    <system-out>72.712 ms → 72.974 ms (+0.36 %)</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="response_p99_ms">
    <skipped message="ADVISORY: 238.35 ms → 249.23 ms (+4.56 %): informational">ADVISORY: 238.35 ms → 249.23 ms (+4.56 %): informational</skipped>
    <system-out>238.35 ms → 249.23 ms (+4.56 %)</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="response_p999_ms">
    <skipped message="ADVISORY: 314.83 ms → 340.66 ms (+8.20 %): informational">ADVISORY: 314.83 ms → 340.66 ms (+8.20 %): informational</skipped>
    <system-out>314.83 ms → 340.66 ms (+8.20 %)</system-out>
  </testcase>
  <testcase classname="gate.clusters" name="client_cpu">
    <skipped message="ADVISORY: 4.916 cpu-s/Mrecord → 4.8549 cpu-s/Mrecord (-1.24 %): informational">ADVISORY: 4.916 cpu-s/Mrecord → 4.8549 cpu-s/Mrecord (-1.24 %): informational</skipped>
    <system-out>4.916 cpu-s/Mrecord → 4.8549 cpu-s/Mrecord (-1.24 %)</system-out>
  </testcase>
</testsuite>
