-- The state of the job runner. Each job adds an amount to an account, exactly once.

-- The highest fencing token that has written to each shard.
CREATE TABLE shards (
    topic text,
    shard integer,
    token bigint NOT NULL,
    PRIMARY KEY (topic, shard)
);

-- A job keeps the shard that it was submitted to, so the topic can grow at any time, even --without-pause.
CREATE TABLE jobs (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    topic text NOT NULL,
    shard integer NOT NULL,
    account text NOT NULL,
    amount bigint NOT NULL,
    done_by bigint, -- the token of the owner that finished it
    done_order bigint
);
CREATE INDEX pending_jobs ON jobs (topic, shard, id) WHERE done_by IS NULL;
CREATE SEQUENCE done_order;

CREATE TABLE accounts (
    account text PRIMARY KEY,
    balance bigint NOT NULL
);

-- Call it first in every transaction that writes. It fails if a newer owner has called it, and its row lock makes a
-- newer owner wait until this transaction has ended.
CREATE FUNCTION fence(my_topic text, my_shard integer, my_token bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO shards VALUES (my_topic, my_shard, my_token)
        ON CONFLICT (topic, shard) DO UPDATE SET token = my_token WHERE shards.token <= my_token;
    IF NOT FOUND THEN
        RAISE 'token % of %/% is stale', my_token, my_topic, my_shard;
    END IF;
END
$$;
