<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="gate, scenario" tests="9" failures="0" errors="0" skipped="7">
  <testcase classname="gate.scenario" name="verdict"></testcase>
  <testcase classname="gate.scenario" name="throughput">
    <skipped message="ADVISORY: 14651 records/s → 14654 records/s (+0.02 %): informational">ADVISORY: 14651 records/s → 14654 records/s (+0.02 %): informational</skipped>
    <system-out>14651 records/s → 14654 records/s (+0.02 %)</system-out>
  </testcase>
  <testcase classname="gate.scenario" name="response_p50">
    <skipped message="ADVISORY: 34.341 ms → 24.265 ms (-29.34 %): informational">ADVISORY: 34.341 ms → 24.265 ms (-29.34 %): informational</skipped>
    <system-out>34.341 ms → 24.265 ms (-29.34 %)</system-out>
  </testcase>
  <testcase classname="gate.scenario" name="response_p99">
    <system-out>58.13 ms → 44.106 ms (-27.2 to -18.4 %)</system-out>
  </testcase>
  <testcase classname="gate.scenario" name="errors">
    <skipped message="ADVISORY: 0 errors → 0 errors (-): informational">ADVISORY: 0 errors → 0 errors (-): informational</skipped>
    <system-out>0 errors → 0 errors (-)</system-out>
  </testcase>
  <testcase classname="gate.scenario" name="disk_traffic">
    <skipped message="ADVISORY: 1.1916 B/replica-B → 1.2217 B/replica-B (+2.53 %): informational">ADVISORY: 1.1916 B/replica-B → 1.2217 B/replica-B (+2.53 %): informational</skipped>
    <system-out>1.1916 B/replica-B → 1.2217 B/replica-B (+2.53 %)</system-out>
  </testcase>
  <testcase classname="gate.scenario" name="offered">
    <skipped message="ADVISORY: 14648 records/s → 14648 records/s (=): informational">ADVISORY: 14648 records/s → 14648 records/s (=): informational</skipped>
    <system-out>14648 records/s → 14648 records/s (=)</system-out>
  </testcase>
  <testcase classname="gate.scenario" name="write_amplification">
    <skipped message="ADVISORY: 1.1889 B/replica-B → 1.2194 B/replica-B (+2.56 %): informational">ADVISORY: 1.1889 B/replica-B → 1.2194 B/replica-B (+2.56 %): informational</skipped>
    <system-out>1.1889 B/replica-B → 1.2194 B/replica-B (+2.56 %)</system-out>
  </testcase>
  <testcase classname="gate.scenario" name="cpu_busy">
    <skipped message="ADVISORY: 0.21144 share → 0.22383 share (+5.86 %): informational">ADVISORY: 0.21144 share → 0.22383 share (+5.86 %): informational</skipped>
    <system-out>0.21144 share → 0.22383 share (+5.86 %)</system-out>
  </testcase>
</testsuite>
