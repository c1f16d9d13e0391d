-- The part of run.sh with the shell functions that its batches call.

return [=[
# Compares Kafka's description of its topics with the batch $1 and the lines $2, each with a partition and its former
# replicas. Prints one of these states, or else the partitions that have changed in another way:
#   pending   some partitions have their former replicas, and the others their planned ones
#   partial   some have their former replicas, and Kafka is reassigning others
#   started   none has its former replicas, but a copy or an election is left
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
			names[++count] = p
			next
		}
		input == "former" {
			if ($0 == "END") input = "kafka"
			else former[$1] = $2
			next
		}
		{ topic = field($0, "Topic:[ \t]*", "[^ \t]+") }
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
					if (index(planned[p] ",", leader[p] ",") != 1) unfinished++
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

# Prints the topics of the batch that Kafka does not list, or lists with another id, unless they are already skipped.
list_gone() {
	printf '%s\n' "$topics" END "$planned_topics" | awk -v skipped="$skipped " '
		$0 == "END" { is_planned = 1 }
		$1 != "topics" { next }
		!is_planned { id[$2] = $3; next }
		index(skipped, " " $2 " ") { next }
		!($2 in id) || $3 != id[$2] && $3 != "-" && id[$2] != "-" { print $2 }'
}

# Sets $file to the batch, or to a copy without the skipped topics, because Kafka's tools refuse an unknown topic.
select_file() {
	[ -n "$skipped" ] || return 0
	file=$state_dir/$batch.remaining
	awk -v skipped="$skipped " '
		BEGIN { RS = "}"; printf "{\"version\":1,\"partitions\":[" }
		{ gsub(/[ \t\r\n]/, ""); sub(/.*[{]/, "") }
		match($0, /"topic":"[^"]+/) {
			if (index(skipped, " " substr($0, RSTART + 9, RLENGTH - 9) " ")) dropped++
			else printf "%s\n{%s}", (kept++ ? "," : ""), $0
		}
		END { print "\n]}"; exit dropped ? 0 : 3 }' "$batch" >"$file" && return
	[ $? -eq 3 ] || fail "$file could not be written."
	rm -f "$file"
	file=$batch
}

# Skips the topics that are gone, and succeeds if there are any. A broker's description can lag, so a topic must be gone
# from three in a row. A call that fails shows nothing.
skip_gone() {
	is_planned_cluster || :
	gone=$(list_gone)
	for _ in 2 3; do
		[ -n "$gone" ] || return 1
		sleep 2
		describe_topics || return 1
		gone=$(list_gone | grep -Fx -e "$gone") || return 1
	done
	require_planned_cluster
	for topic in $gone; do
		if printf '%s\n' "$topics" | grep -qF "topics $topic "; then
			echo "Skipping the topic $topic, which was deleted and created again."
		else
			echo "Skipping the topic $topic, which Kafka no longer lists."
		fi
		skipped="$skipped $topic"
	done
	select_file
}

# Sets $state. A batch has whole lists of replicas, so it would revert any change made since the plan, and the script
# ends instead. A broker's description can lag, so a difference counts only if it lasts. So does a failure, because the
# tool fails if any topic is deleted while it runs.
find_state() {
	looks=0
	while :; do
		[ -n "$described" ] || retry describe_topics ||
			fail "$output" "The topics could not be described, so $batch is not started."
		skip_gone || :
		state=unconfirmed
		if [ -n "$described" ] && [ -z "$(list_gone)" ]; then
			state=$(compare "$file" "$former")
		fi
		if [ "$state" = finished ] && shows_batch_throttle ""; then
			state=started
		fi
		[ "$state" != finished ] || return 0
		described=
		case $state in
		pending) return ;;
		started) in_flight=${moving:+$batch} && return ;;
		partial) in_flight=$batch && echo "$batch is partly in progress" && sleep 10 ;;
		*) looks=$((looks + 1)) && sleep 2 ;;
		esac
		[ "$looks" -gt 2 ] || continue
		[ "$state" != unconfirmed ] || fail "$output" "The topics could not be described, so $batch is not started."
		is_stale=1
		fail "$state" "Kafka has changed since this plan was made, so $batch is not started."
	done
}

# Begins the batch $1. $2 has its partitions with their former replicas, and $3 its topics as the plan has seen them.
check() {
	[ "$file" = "$batch" ] || rm -f "$file"
	batch=$1 file=$1 former=$2 planned_topics=$3
	[ ! -e "$batch.throttles" ] || typed="$typed $batch.throttles"
	select_file
	find_state
	if [ "$state" = finished ] && grep -q '"topic"' "$file"; then
		echo "$batch is already complete"
	fi
}

# Ends the script after a batch has failed. If Kafka has refused or cancelled all of it, its throttle is of no use.
abandon() {
	warn "$@"
	if describe_topics && [ -z "$moving" ]; then
		in_flight=
	fi
	restore_throttles || :
	exit 1
}

# A topic that is deleted after the check makes the command fail, which is then repeated without it.
start() {
	while [ "$state" = pending ]; do
		for topic in $skipped; do
			case $* in *" topics --entity-name $topic "*) return ;; esac
		done
		case $* in *--execute*) in_flight=$batch ;; esac
		touch started 2>/dev/null || : # The planner then leaves this folder alone.
		run "$@" && return
		if ! { retry describe_topics && skip_gone; }; then
			abandon "$batch could not be started, so no other is."
		fi
		find_state
	done
}

# Repeats --verify until every partition has its new replicas. An error or a stale response may pass, but one that lasts
# for a minute, as after --cancel, ends the script.
await() {
	failures=0
	while [ "$state" != finished ]; do
		reply=$(run "$@" --preserve-throttles 2>&1) || reply="$reply (failed)"
		case $reply in
		*"(failed)") failures=$((failures + 1)) ;;
		*"still in progress"*) failures=0 && echo "in progress: $(echo "$reply" | grep -c "still in progress")" ;;
		*"rather than"*) failures=$((failures + 1)) ;;
		*complete*) break ;;
		*) failures=$((failures + 1)) ;;
		esac
		if [ "$failures" -gt 0 ] && describe_topics && skip_gone; then
			failures=0
			grep -q '"topic"' "$file" || state=finished
		elif [ "$failures" -gt 6 ]; then
			abandon "$reply" "This batch is not complete, so no other is started."
		else
			sleep 10
		fi
		described=
	done
	if [ -n "$in_flight" ] || [ "$state" != finished ]; then
		in_flight='' moving=''
		restore_throttles || warn "warning: not all throttles are restored yet; the script will try again"
	fi
}

# A replica that lags cannot be elected, which is no reason to hold up the other batches. A wrapper may hide the exit
# status of the tool, so its error message also counts as a failure. Beside a result, an exception is only a warning of
# Kafka's client, such as one about a broker that is down.
elect() {
	[ "$state" != finished ] || return 0
	is_refused=
	reply=$(run "$@" 2>&1) || is_refused=1
	[ -z "$reply" ] || printf '%s\n' "$reply"
	case $reply in
	*"Error completing"*) is_refused=1 ;;
	*"Successfully completed"* | *"already elected"*) ;;
	*org.apache.kafka.*Exception*) is_refused=1 ;;
	esac
	[ -n "$is_refused" ] || return 0
	warn "warning: some preferred leaders of $batch were not elected"
	unelected="$unelected $batch"
}

# Prints a line for each of the brokers $1 on which Kafka lists a replica.
list_undrained() {
	printf '%s\n' "$described" | awk -v brokers="$1" '
		BEGIN { count = split(brokers, ids, " ") }
		/Partition:/ && match($0, /Replicas: *[0-9][0-9,]*/) {
			list = "," substr($0, RSTART + 9, RLENGTH - 9) ","
			gsub(/ /, "", list)
			for (i = 1; i <= count; i++) if (index(list, "," ids[i] ",") && !held[i]++) example[i] = $0
		}
		END {
			for (i = 1; i <= count; i++) {
				if (!held[i]) continue
				sub(/.*Topic:[ \t]*/, "", example[i])
				sub(/[ \t].*/, "", example[i])
				print "Broker " ids[i] " still has " held[i] " of its replicas, such as one of the topic " example[i] "."
			}
		}'
}

# Ends the script after the last batch. $1 has the drained brokers, which a new or recreated topic may still use.
finish() {
	restore_throttles || :
	for look in 1 2 3; do
		[ -n "$1" ] || break
		[ -n "$described" ] || retry describe_topics ||
			fail "$output" "The topics could not be described, so the drain is not confirmed."
		require_planned_cluster
		undrained=$(list_undrained "$1")
		[ -n "$undrained" ] || break
		if [ "$look" -eq 3 ]; then
			is_stale=1
			fail "$undrained" "The drain is not complete, so do not switch that broker off."
		fi
		described=
		sleep 2
	done
	[ ! -s "$saved" ] || fail "All batches are complete, but not all throttles could be restored."
	[ -z "$unelected" ] || fail "All replicas are in place, but some preferred leaders were not elected, in:$unelected." \
		"A second run repeats those elections. A replica can be elected only once it is in sync."
}
]=]
