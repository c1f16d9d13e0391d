/* Which TLS handshakes a server starts when it has fallen behind, and in which order. */
#include "tests/support/http_world.h"

#include <openssl/ssl.h>
#include <poll.h>

#include "http/conn.h"
#include "tests/support/tls_files.h"

#define CLIENTS 3

static struct tls_files files;
static struct net_tls *tls;

static int tls_setup(void **state)
{
	struct err e;

	(void)state;
	tls_files_init(&files);
	tls_make_cert(&files, "ca", "n1", "IP:127.0.0.1");
	assert_int_equal(tls_load(&files, "n1", NULL, &tls, &e), 0);
	rig_open(&(struct http_options){ .tls = tls });
	return 0;
}

static int tls_teardown(void **state)
{
	(void)state;
	rig_close();
	net_tls_free(tls);
	tls_files_fini(&files);
	return 0;
}

/* Sends the client's next ClientHello. Returns the server's connection, which waits until `resume`. */
static struct http_conn *send_next_hello(SSL *ssl)
{
	const struct http_conn *newest = LIST_FIRST(&rig.thread->handshakes);

	ev_prepare_stop(rig.loop, &rig.thread->prepare);
	assert_int_equal(SSL_get_error(ssl, SSL_connect(ssl)), SSL_ERROR_WANT_READ);
	turn_until(ev_run(rig.loop, EVRUN_NOWAIT), LIST_FIRST(&rig.thread->handshakes) != newest);
	return LIST_FIRST(&rig.thread->handshakes);
}

static void resume(void)
{
	ev_prepare_start(rig.loop, &rig.thread->prepare);
}

static SSL *open_tls_client(struct client *c)
{
	SSL_CTX *ctx = SSL_CTX_new(TLS_client_method());
	SSL *ssl = SSL_new(ctx);

	SSL_CTX_free(ctx);
	client_open(c);
	assert_int_equal(SSL_set_fd(ssl, c->fd), 1);
	return ssl;
}

static struct http_conn *send_hello(struct client *c)
{
	SSL *ssl = open_tls_client(c);
	struct http_conn *conn = send_next_hello(ssl);

	SSL_free(ssl);
	return conn;
}

/* This usually has time for just one handshake, because the turn seems to have taken none. */
static void start_next_handshake(void)
{
	ev_now_update(rig.loop);
	http_conn_start_handshakes(rig.thread);
}

static void test_handshakes_start_with_the_newest(void **state)
{
	(void)state;
	struct client clients[CLIENTS];
	struct http_conn *conns[CLIENTS];

	for (int i = 0; i < CLIENTS; i++)
		conns[i] = send_hello(&clients[i]);
	while (!LIST_EMPTY(&rig.thread->handshakes)) {
		start_next_handshake();
		assert_false(net_stream_awaits_hello(&conns[CLIENTS - 1]->stream));
		for (int i = 1; i < CLIENTS; i++)
			assert_true(net_stream_awaits_hello(&conns[i - 1]->stream) ||
			            !net_stream_awaits_hello(&conns[i]->stream));
	}
	for (int i = 0; i < CLIENTS; i++) {
		client_wait(&clients[i], 1);
		client_close(&clients[i]);
	}
}

static void test_handshakes_skip_a_client_that_has_left(void **state)
{
	(void)state;
	struct client c;
	struct pollfd socket = { .fd = send_hello(&c)->stream.fd, .events = POLLRDHUP };

	assert_int_equal(shutdown(c.fd, SHUT_WR), 0);
	assert_int_equal(poll(&socket, 1, PUMP_MS), 1);
	resume();
	client_wait_eof(&c);
	assert_int_equal(c.in.len, 0);
	client_close(&c);
}

static SSL *newest_ssl; /* This is the only way to reach that of the server. */

static void note_new_ssl(void *ssl, void *data, CRYPTO_EX_DATA *all, int index, long number, void *arg)
{
	(void)data, (void)all, (void)index, (void)number, (void)arg;
	newest_ssl = ssl;
}

static void test_handshakes_queue_the_hello_after_a_retry_request(void **state)
{
	(void)state;
	struct client c;
	SSL *ssl = open_tls_client(&c);
	struct pollfd socket = { .fd = c.fd, .events = POLLIN };

	/* The client offers a key only for the first group, which the server does not accept. */
	assert_int_equal(SSL_set1_groups_list(ssl, "P-384:P-256"), 1);
	assert_true(SSL_get_ex_new_index(0, NULL, note_new_ssl, NULL, NULL) >= 0);
	struct http_conn *conn = send_next_hello(ssl);

	assert_int_equal(SSL_set1_groups_list(newest_ssl, "P-256"), 1);
	start_next_handshake();
	assert_int_equal(poll(&socket, 1, PUMP_MS), 1);
	assert_ptr_equal(send_next_hello(ssl), conn);
	resume();
	pump_until(SSL_connect(ssl) == 1);
	assert_false(net_stream_awaits_hello(&conn->stream));
	SSL_free(ssl);
	client_close(&c);
}

static void test_handshakes_that_wait_are_not_evicted(void **state)
{
	(void)state;
	struct client first, second;
	struct pollfd listener = { .fd = rig.listen_fd, .events = POLLIN };
	struct http_conn *conn = send_hello(&first);

	conn->since_ms -= 5000;
	rig.server->connections_per_thread = 1;
	client_open(&second);
	assert_int_equal(poll(&listener, 1, PUMP_MS), 1);
	ev_run(rig.loop, EVRUN_NOWAIT);
	assert_ptr_equal(LIST_FIRST(&rig.thread->handshakes), conn);
	resume();
	client_wait(&first, 1);
	client_close(&first);
	client_close(&second);
}

#define TLS(f) cmocka_unit_test_setup_teardown(f, tls_setup, tls_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TLS(test_handshakes_start_with_the_newest),
		TLS(test_handshakes_skip_a_client_that_has_left),
		TLS(test_handshakes_queue_the_hello_after_a_retry_request),
		TLS(test_handshakes_that_wait_are_not_evicted),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
