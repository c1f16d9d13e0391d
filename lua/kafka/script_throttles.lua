-- The part of run.sh that saves the standing throttles before a batch overwrites them, and restores them afterwards.

return [=[
# The file $saved has a line `TYPE NAME ID LEADER FOLLOWER` for each topic and broker whose throttle this script may
# have changed. A line is written before the change, is never replaced, and goes only when Kafka shows its values again.
# So neither a later batch nor a later run can take the throttle of a batch for a standing one.

require_configs_tool() {
	command -v kafka-configs.sh >/dev/null || command -v kafka-configs >/dev/null ||
		fail "kafka-configs.sh is not on the PATH. Without it, the standing throttles can be neither saved nor restored."
}

# Sets $brokers to a line `brokers ID - LEADER FOLLOWER LOG_DIRS` with the rates of each broker that is up.
describe_brokers() {
	output=$(run kafka-configs.sh --bootstrap-server "$BOOTSTRAP" --describe --entity-type brokers 2>&1) || return 1
	case $output in *"Error while executing"*) return 1 ;; esac
	brokers=$(printf '%s\n' "$output" | awk '
		function rate(id, key) { return (id, key) in value ? "[" value[id, key] "]" : "-" }
		/onfigs? for / { id = "" }
		match($0, /onfigs for broker [0-9]+/) { ids[++count] = id = substr($0, RSTART + 18, RLENGTH - 18) }
		split($1, pair, "=") == 2 { value[id, pair[1]] = pair[2] }
		END {
			for (i = 1; i <= count; i++) {
				print "brokers", ids[i], "-", rate(ids[i], "leader.replication.throttled.rate"),
					rate(ids[i], "follower.replication.throttled.rate"),
					rate(ids[i], "replica.alter.log.dirs.io.max.bytes.per.second")
			}
		}')
}

# Prints the saved lines, and then END.
read_saved() {
	[ ! -e "$saved" ] || cat "$saved"
	echo END
}

write_saved() {
	if [ -z "$1" ]; then
		rm -f "$saved"
	elif ! { printf '%s\n' "$1" >"$saved.new" && mv "$saved.new" "$saved"; }; then
		fail "The throttles could not be saved. Name a folder for them in VEENA_STATE_DIR."
	fi
}

# Succeeds if the topics have the throttle that this batch sets, and did not have it when the plan was made. Kafka's
# tool lists exactly the former replicas as leaders. The value $1, such as [*], also counts.
shows_batch_throttle() {
	printf '%s\n' "$former" END "$planned_topics" END "$topics" | awk -v other="$1" '
		$0 == "END" { part++ }
		part == 0 && NF == 2 {
			match($1, /-[0-9]+$/)
			topic = substr($1, 1, RSTART - 1)
			for (i = split($2, ids, ","); i > 0; i--) is_former[topic, substr($1, RSTART + 1) ":" ids[i]] = 1
			count[topic] += split($2, ids, ",")
		}
		part == 1 && NF == 5 { planned[$2] = $4 }
		part == 2 && $1 == "topics" && ($2 in planned) && $4 != planned[$2] {
			listed = split(substr($4, 2, length($4) - 2), replicas, ",")
			matching = 0
			for (i = 1; i <= listed; i++) matching += (($2, replicas[i]) in is_former)
			if (listed == count[$2] && matching == listed || $4 == other && $5 == other) found = 1
		}
		END { exit !found }'
}

# Saves the throttles of the brokers $1 and the topics $2. $3 is what the batch sets on them, if it lists no replicas.
save_throttles() {
	[ "$state" != finished ] || return 0
	other=
	[ -z "$moving" ] || other=$3
	is_overwritten=
	if [ ! -s "$saved" ] && shows_batch_throttle "$other"; then
		is_overwritten=1
	elif [ "$state" != pending ]; then
		return 0
	fi
	retry describe_brokers || fail "$output" "The throttles of the brokers could not be read, so $batch is not started."
	standing=$(printf '%s\n' "$topics" "$brokers")
	if [ -n "$is_overwritten" ]; then
		warn "warning: $batch was throttled by hand, or $saved is lost. Afterwards, its topics get" \
			"the throttles that they had when the plan was made, and its brokers get none."
		standing=$(echo "$planned_topics" && echo "$brokers" | awk 'NF { print $1, $2, "- - -" }')
	fi
	lines=$({ read_saved && printf '%s\n' "$standing"; } | awk -v brokers=" $1 " -v topics=" $2 " -v skipped="$skipped " '
		$0 == "END" { is_new = 1 }
		NF < 5 || is_saved[$1, $2, $3]++ { next }
		!is_new || $1 == "brokers" && index(brokers, " " $2 " ") ||
			$1 == "topics" && index(topics, " " $2 " ") && !index(skipped, " " $2 " ") { print $1, $2, $3, $4, $5 }')
	case $lines in *"[null]"*)
		fail "Kafka hides the value of a broker's standing throttle, so it could not be restored, and $batch is not started."
	esac
	write_saved "$lines"
}

# Compares the saved lines with Kafka's. A topic that is not listed counts as deleted if $1 is 1. Prints these lines:
#   keep LINE                 the saved line is not restored yet
#   alter TYPE NAME OPTIONS   the options of kafka-configs that restore it
#   standing                  --verify would remove a throttle that is not of this script
compare_throttles() {
	{ read_saved && printf '%s\n' "$topics" "$brokers"; } | awk -v is_final="$1" -v skipped="$skipped " \
		-v batch=" $(echo "$planned_topics" | awk '{ printf "%s ", $2 }')" '
		function restore(side, wanted, found,    key) {
			key = side ".replication.throttled." ($1 == "topics" ? "replicas" : "rate")
			if (wanted == found) return
			if (wanted == "-") deleted = deleted "," key
			else added = added "," key "=" (wanted ~ /,|\[\]/ ? wanted : substr(wanted, 2, length(wanted) - 2))
		}
		$0 == "END" { is_current = 1 }
		NF < 5 { next }
		!is_current { lines[++count] = $0; next }
		{ id[$1, $2] = $3; leader[$1, $2] = $4; follower[$1, $2] = $5 }
		$1 == "brokers" && $6 != "-" { print "standing" }
		($1 == "brokers" || index(batch, " " $2 " ")) && ($4 != "-" || $5 != "-") { is_foreign[$1, $2] = 1 }
		END {
			for (i = 1; i <= count; i++) {
				$0 = lines[i]
				if (!(($1, $2) in id)) {
					if ($1 == "brokers" || !is_final && !index(skipped, " " $2 " ")) print "keep", $0
					continue
				}
				if ($3 != id[$1, $2] && $3 != "-" && id[$1, $2] != "-") continue # The topic was created again.
				if ($4 == "-" && $5 == "-") delete is_foreign[$1, $2]
				added = deleted = ""
				restore("leader", $4, leader[$1, $2])
				restore("follower", $5, follower[$1, $2])
				if (added deleted == "") continue
				print "keep", $0
				print "alter", $1, $2, (added == "" ? "" : "--add-config " substr(added, 2)),
					(deleted == "" ? "" : "--delete-config " substr(deleted, 2))
			}
			for (entity in is_foreign) print "standing"
		}'
}

# Restores what it can, and succeeds if nothing is left. Like Kafka's tool, it keeps every throttle while any partition
# is being reassigned. Each round checks the one before, so a change that has failed is tried again.
restore_throttles() {
	for round in 1 2 3 4; do
		[ -s "$saved" ] || return 0
		retry describe_topics && retry describe_brokers || return 1
		[ -n "$batch" ] || require_planned_cluster # A batch has compared the cluster with the plan.
		described=
		differences=$(compare_throttles $((round == 4))) || return 1
		write_saved "$(printf '%s\n' "$differences" | awk 'sub(/^keep /, "")')"
		[ -s "$saved" ] || return 0
		[ -z "$moving" ] && [ "$round" -lt 4 ] || return 1
		[ "$round" -eq 1 ] || sleep 2
		if [ "$round" -eq 1 ] && [ -n "$file" ] && ! printf '%s\n' "$differences" | grep -q '^standing'; then
			# One call removes all throttles, while kafka-configs needs one for each topic and broker.
			run kafka-reassign-partitions.sh --bootstrap-server "$BOOTSTRAP" --reassignment-json-file "$batch" --verify \
				>/dev/null 2>&1 || :
			continue
		fi
		# The list has its own descriptor, because a wrapper such as ssh would read it from the standard input.
		while read -r action type name options <&3; do
			[ "$action" = alter ] || continue
			# shellcheck disable=SC2086 # The options are several words.
			reply=$(run kafka-configs.sh --bootstrap-server "$BOOTSTRAP" --alter --entity-type "$type" \
				--entity-name "$name" $options 2>&1 3<&-) || :
			case $reply in
			*"All sensitive broker config"*)
				warn "warning: kafka-configs before Kafka 4 cannot change broker $name, which has a dynamic password." \
					"Put the tools of Kafka 4 on the PATH to restore its throttle. They also work with older brokers." ;;
			?*) printf '%s\n' "$reply" ;;
			esac
		done 3<<-END
			$differences
		END
	done
}

[ ! -s "$saved" ] || require_configs_tool
if [ "$1" = --restore-throttles ]; then
	[ ! -s "$saved" ] || retry describe_topics || fail "$output" "The topics could not be described."
	restore_throttles || fail "Not all throttles could be restored."
	echo "No throttle of this script is set."
	exit
fi

]=]
