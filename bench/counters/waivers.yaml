# A waiver accepts a cost; see docs/gate.md. Examples:
#
#   waivers:
#     - metric: three/produce/wal-bytes    # or a metric of the latency check, such as "*.produce.statements"
#       allow: 3%                          # allowed increase: a percentage, or a number in the metric's unit
#       reason: why the increase is acceptable
#       expires: 2027-01-31                # at most 90 days ahead; from this day on the waiver is an error
#     - function: partition.Partition.Apply
#       allow: 10%                         # how much this function may add to any count of the latency check
#       reason: why the increase is acceptable
#       expires: 2027-01-31
#     - wait: store.Log.Checkpoint         # a function on the stacks of a new wait
#       reason: why the wait is acceptable
#       expires: 2027-01-31
waivers: []
