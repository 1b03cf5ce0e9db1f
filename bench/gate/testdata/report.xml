<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="gate, counters" tests="9" failures="3" errors="0" skipped="3">
  <testcase classname="gate.counters" name="verdict">
    <failure message="1 of 8 counters rose: three/produce/fsyncs +0.10 %">1 of 8 counters rose: three/produce/fsyncs +0.10 %</failure>
  </testcase>
  <testcase classname="gate.counters" name="three/produce/fsyncs">
    <failure message="100 /1k records → 100.1 /1k records (+0.10 %): It does not see | how long &lt;one&gt; takes.">100 /1k records → 100.1 /1k records (+0.10 %): It does not see | how long &lt;one&gt; takes.</failure>
    <system-out>100 /1k records → 100.1 /1k records (+0.10 %)</system-out>
  </testcase>
  <testcase classname="gate.counters" name="three/produce/wal-bytes">
    <system-out>1733.5 B/record → 1700 B/record (-1.93 %)</system-out>
  </testcase>
  <testcase classname="gate.counters" name="one/produce/wal-bytes">
    <system-out>573 B/record → 600 B/record (+4.70 %)</system-out>
  </testcase>
  <testcase classname="gate.counters" name="one/produce/allocs">
    <skipped message="ADVISORY: 0.33 allocs/record → 0.34 allocs/record (+3.00 %)">ADVISORY: 0.33 allocs/record → 0.34 allocs/record (+3.00 %)</skipped>
    <system-out>0.33 allocs/record → 0.34 allocs/record (+3.00 %)</system-out>
  </testcase>
  <testcase classname="gate.counters" name="one/fetch/read-calls">
    <skipped message="QUARANTINED: - → - (-): repeats do not agree: [3 4 3]">QUARANTINED: - → - (-): repeats do not agree: [3 4 3]</skipped>
    <system-out>- → - (-)</system-out>
  </testcase>
  <testcase classname="gate.counters" name="one/move/read-calls">
    <failure message="0 /1k records → 2 /1k records (from zero)">0 /1k records → 2 /1k records (from zero)</failure>
    <system-out>0 /1k records → 2 /1k records (from zero)</system-out>
  </testcase>
  <testcase classname="gate.counters" name="t/throughput">
    <skipped message="INCONCLUSIVE: 100000 records/s → 101000 records/s (-1.0 to +3.0 %)">INCONCLUSIVE: 100000 records/s → 101000 records/s (-1.0 to +3.0 %)</skipped>
    <system-out>100000 records/s → 101000 records/s (-1.0 to +3.0 %)</system-out>
  </testcase>
  <testcase classname="gate.counters" name="three/fetch/round-trips">
    <system-out>5 /1k records → 5 /1k records (=)</system-out>
  </testcase>
</testsuite>
