# The load of each run. `dyno help workload` lists all keys.
# At a fixed rate, CPU time and latency decide the verdict. With `saturate: true`, CPU time and throughput decide it.
rate: 5000
size: 1024
