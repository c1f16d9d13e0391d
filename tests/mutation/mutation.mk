# Mutation testing of `veena conformance`.

$(B)/mutation: $(filter tests/mutation/%.go,$(FILES))
	$(say) "GO $@"
	$(Q)cd tests/mutation && $(GO_ENV) CGO_ENABLED=0 go build -o $(call quote,$(abspath $@)) .

# A run resumes from the results in this directory, until the tester or the broker changes.
$(B)/mutants/stamp: $(B)/mutation $(GO_FILES) $(filter lua/conformance/% contrib/go/%.lua,$(FILES))
	$(Q)rm -rf $(@D) && mkdir -p $(@D) && touch $@

.PHONY: mutation
mutation: all $(B)/mutants/stamp ## Count the mutants of the Go broker that the conformance tester catches (ONLY=PATTERN)
	$(GO_ENV) CGO_ENABLED=0 $(B)/mutation -veena $(B)/veena -state $(B)/mutants -only $(call quote,$(ONLY))
