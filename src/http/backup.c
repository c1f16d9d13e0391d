#include "http/backup.h"

#include "http/conn.h"
#include "service/cluster/backup.h"

bool http_backup_has_room(const struct http_thread *t, struct svc_answer *a)
{
	if (t->backups < HTTP_BACKUPS)
		return true;
	svc_backup_free(a->backup);
	a->backup = NULL;
	svc_fail(a, 503, "overloaded", NULL, "too many concurrent backups on this node; try again later");
	return false;
}

/* False: that was all. */
static bool put_piece(struct http_conn *c)
{
	const struct str piece = svc_backup_piece(c->backup);

	buf_put(&c->out, piece.p, piece.len);
	http_conn_wrote(c, piece.len);
	return piece.len > 0;
}

void http_backup_begin(struct http_conn *c, struct svc_answer *a)
{
	c->backup = a->backup;
	a->backup = NULL;
	c->thread->backups++;
	put_piece(c); /* the first one came with the answer */
}

static void on_piece(void *arg, bool is_read)
{
	struct http_conn *c = arg;

	c->backup_asked = false;
	if (c->state == HTTP_CONN_CLOSED) {
		http_backup_end(c);
		http_conn_bury(c);
	} else if (!is_read) {
		http_conn_close(c);
	} else if (put_piece(c)) {
		http_conn_push(c);
	} else {
		http_conn_end_stream(c);
	}
}

bool http_backup_fill(struct http_conn *c)
{
	if (c->backup_asked)
		return false;
	c->backup_asked = true;
	svc_backup_read(c->thread->svc, c->backup, on_piece, c);
	return false;
}

void http_backup_end(struct http_conn *c)
{
	if (!c->backup)
		return;
	svc_backup_free(c->backup);
	c->backup = NULL;
	c->thread->backups--;
}
