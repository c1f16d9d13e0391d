/* http/backup.h - a backup on its way: GET /v1/cluster/backup once it is answered.
 *
 * A piece is asked for when the client has taken the one before, so a slow client costs one piece. It has the time of
 * any answer for each of them. One that cannot be read ends the connection: the client has fewer bytes than announced.
 * Thread: its http thread.
 */
#ifndef HTTP_BACKUP_H
#define HTTP_BACKUP_H

struct http_conn;
struct http_thread;
struct svc_answer;

#define HTTP_BACKUPS 32 /* per thread, at once: each keeps a file from being freed, and two pieces of memory */

/* No room for another one: `a` becomes the refusal. */
bool http_backup_has_room(const struct http_thread *t, struct svc_answer *a);
void http_backup_begin(struct http_conn *c, struct svc_answer *a); /* takes the answer's */
bool http_backup_fill(
    struct http_conn *c);                  /* everything was sent: asks for more, which comes later. False; may close */
void http_backup_end(struct http_conn *c); /* lets go of it, if there is one */

#endif /* HTTP_BACKUP_H */
