# shellcheck shell=bash
# Read by deployCluster.sh and backups.sh: converts the value of --timeout to seconds.

# seconds_of DURATION: prints the seconds of a duration such as 300, 90s, 5m or 1h30m.
# Fails unless they are a whole number from 1 to 99,999.
# The scripts run where raftudp is not installed, so this repeats raftudp/common/durations.py.
seconds_of() {
  LC_ALL=C awk '
    BEGIN {
      unit_ms["ms"] = 1; unit_ms["s"] = 1000; unit_ms["m"] = 60000; unit_ms["h"] = 3600000; unit_ms["d"] = 86400000
      rest = ARGV[1]
      if (rest ~ /^[1-9][0-9]*$/) rest = rest "s"

      while (match(rest, /^[0-9]+([.][0-9]+)?/)) {
        number = substr(rest, 1, RLENGTH)
        rest = substr(rest, RLENGTH + 1)

        match(rest, /^[a-z]*/)
        unit = substr(rest, 1, RLENGTH)
        rest = substr(rest, RLENGTH + 1)

        if (!(unit in unit_ms)) exit 1
        total_ms += int(number * unit_ms[unit] + 0.5)
        delete unit_ms[unit] # each unit may occur once
      }

      seconds = total_ms / 1000
      if (rest != "" || seconds != int(seconds) || seconds < 1 || seconds > 99999) exit 1
      print seconds
    }' "$1"
}
