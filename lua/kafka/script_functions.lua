-- The beginning of run.sh: the shell functions that its batches call. They need only a POSIX shell and awk.

return [=[
#!/bin/sh
# Executes the batches in order. Set BOOTSTRAP to a broker's HOST:PORT, and THROTTLE to the bytes per second that a
# broker may copy. If the cluster needs credentials, set COMMAND_CONFIG to their properties file.
# After an interruption, run it again. The folder undo has each batch's former replicas, as a file for the same tool.
set -e
: "${BOOTSTRAP:?}" "${THROTTLE:?}"
case $COMMAND_CONFIG in "" | /*) ;; *) COMMAND_CONFIG=$PWD/$COMMAND_CONFIG ;; esac
cd "$(dirname "$0")"
described=

# Java exits normally after Ctrl-C, so bash would take that for a failure of the tool and go on.
trap 'echo "Interrupted. Kafka continues a batch that has started. Run this script again to resume." >&2; exit 130' INT

# Some distributions name the tools without .sh, and an older election tool has its own option for the credentials.
run() {
	tool=$1 option=--command-config
	shift
	command -v "$tool" >/dev/null || tool=${tool%.sh}
	if [ -z "$COMMAND_CONFIG" ]; then
		"$tool" "$@"
	else
		case $tool in *election*) "$tool" --help 2>&1 | grep -q -e "$option" || option=--admin.config ;; esac
		"$tool" "$@" "$option" "$COMMAND_CONFIG"
	fi
}

# Compares Kafka's description of its topics with the batch $1 and the lines $2, each with a partition and its former
# replicas. Prints one of these states, or else the partitions that have changed in another way:
#   pending   some partitions have their former replicas, and the others their planned ones
#   partial   some have their former replicas, and Kafka is reassigning others
#   started   none has its former replicas, but a copy, a throttle or an election is left
#   finished  nothing is left
compare() {
	printf '%s\n' "$2" END "$described" | awk '
		function field(text, name, value) {
			if (!match(text, name value)) return ""
			text = substr(text, RSTART, RLENGTH)
			sub(name, "", text)
			return text
		}
		function column(name) { return field($0, name ": *", "[0-9][0-9,]*") }
		# Returns true if each id of the first list is in the second.
		function within(list, others,    ids, i) {
			for (i = split(list, ids, ","); i > 0; i--) if (!index("," others ",", "," ids[i] ",")) return 0
			return 1
		}
		# During a reassignment, Kafka lists the old and the new replicas. Those that it is not removing are the target.
		function is_on_the_way(p,    ids, i, target) {
			for (i = split(shown[p], ids, ","); i > 0; i--) if (!within(ids[i], removing[p])) target = ids[i] "," target
			sub(/,$/, "", target)
			return within(target, planned[p]) && within(planned[p], target) && within(removing[p], former[p])
		}
		input == "batch" {
			gsub(/[][ \t\r\n"]/, "")
			topic = field($0, "topic:", "[^,]+")
			if (topic == "") next
			p = topic "-" field($0, "partition:", "[0-9]+")
			planned[p] = field($0, "replicas:", "[0-9,]*[0-9]")
			topic_of[p] = topic
			names[++count] = p
			next
		}
		input == "former" {
			if ($0 == "END") input = "kafka"
			else former[$1] = $2
			next
		}
		{ topic = field($0, "Topic:[ \t]*", "[^ \t]+") }
		/throttled\.replicas=[0-9*]/ { is_throttled[topic] = 1 }
		(p = topic "-" column("Partition")) in planned {
			shown[p] = column("Replicas")
			leader[p] = column("Leader")
			removing[p] = column("Removing Replicas")
			is_moving[p] = removing[p] != "" || column("Adding Replicas") != ""
		}
		END {
			for (i = 1; i <= count; i++) {
				p = names[i]
				if (!(p in former)) {
					print p " is in the batch, but not in the plan of this script. Has another plan replaced the files?"
					exit
				}
				if (is_moving[p] && is_on_the_way(p)) moving++
				else if (!is_moving[p] && shown[p] == planned[p]) {
					if (is_throttled[topic_of[p]] || index(planned[p] ",", leader[p] ",") != 1) unfinished++
				} else if (!is_moving[p] && shown[p] != "" && shown[p] == former[p]) pending++
				else if (++changed <= 10) {
					found = shown[p] == "" ? "is not listed" : "has the replicas " shown[p]
					if (is_moving[p]) found = found " in another reassignment"
					print p " " found ", but the plan changes " former[p] " to " planned[p] "."
				}
			}
			if (changed > 10) print "In all, " changed " partitions have changed."
			if (changed) exit
			if (pending && moving) print "partial"
			else if (pending) print "pending"
			else if (moving || unfinished) print "started"
			else print "finished"
		}' RS='}' input=batch "$1" RS='\n' input=former -
}

# Sets $state for a batch. A batch has whole lists of replicas, so it would revert any change made since the plan, and
# the script ends instead. A broker's description can lag, so a difference counts only if it lasts. So does a failure,
# because the tool fails if any topic is deleted while it runs.
check() {
	differences=0 failures=0
	while :; do
		[ -n "$described" ] || described=$(run kafka-topics.sh --bootstrap-server "$BOOTSTRAP" --describe) || {
			failures=$((failures + 1))
			if [ "$failures" -le 2 ]; then
				described=
				sleep 10
				continue
			fi
			printf '%s\nThe topics could not be described, so %s is not started.\n' "$described" "$1" >&2
			exit 1
		}
		state=$(compare "$1" "$2")
		if [ "$state" = finished ]; then
			echo "$1 is already complete"
			return
		fi
		described=
		case $state in
		pending | started) return ;;
		partial) echo "$1 is partly in progress" && sleep 10 ;;
		*) differences=$((differences + 1)) && sleep 2 ;;
		esac
		if [ "$differences" -gt 2 ]; then
			printf '%s\nKafka has changed since this plan was made, so %s is not started. Plan again.\n' "$state" "$1" >&2
			exit 1
		fi
	done
}

start() {
	[ "$state" != pending ] || run "$@"
}

# Repeats --verify until every partition has its new replicas, which also removes the throttle. An error or a stale
# response may pass, but one that lasts for a minute, as after --cancel, ends the script.
await() {
	failures=0
	while [ "$state" != finished ]; do
		output=$(run "$@" 2>&1) || output="$output (failed)"
		case $output in
		*"(failed)") failures=$((failures + 1)) ;;
		*"still in progress"*) failures=0 && echo "in progress: $(echo "$output" | grep -c "still in progress")" ;;
		*"rather than"*) failures=$((failures + 1)) ;;
		*complete*) return ;;
		*) failures=$((failures + 1)) ;;
		esac
		if [ "$failures" -gt 6 ]; then
			printf '%s\nThis batch is not complete, so no other is started. Its throttle may still be set.\n' "$output" >&2
			exit 1
		fi
		sleep 10
	done
}

# A replica that lags cannot be elected, which is no reason to stop.
elect() {
	[ "$state" != finished ] || return 0
	run "$@" || echo "Some preferred leaders were not elected. Run that election again later." >&2
}
]=]
