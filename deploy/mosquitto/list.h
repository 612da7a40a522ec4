/* A doubly linked list whose nodes are fields of its items. So adding an item needs no memory, and cannot fail. */

#ifndef PORTCULLIS_LIST_H
#define PORTCULLIS_LIST_H

#include <stdbool.h>
#include <stddef.h>

/* A node that is all zeros is in no list. */
struct list_node {
    struct list_node *previous;
    struct list_node *next;
    void *item;
};

/* The nodes form a ring with this one, which has no item. A list must not move in memory. */
struct list {
    struct list_node ends;
};

static inline void list_init(struct list *list) {
    list->ends = (struct list_node){.previous = &list->ends, .next = &list->ends};
}

/* These three return NULL if there is no such item. */
static inline void *list_first(const struct list *list) {
    return list->ends.next->item;
}

static inline void *list_last(const struct list *list) {
    return list->ends.previous->item;
}

static inline void *list_next(const struct list_node *node) {
    return node->next->item;
}

static inline bool is_listed(const struct list_node *node) {
    return node->item != NULL;
}

static inline void list_insert_after(struct list_node *previous, struct list_node *node, void *item) {
    *node = (struct list_node){.previous = previous, .next = previous->next, .item = item};
    previous->next->previous = node;
    previous->next = node;
}

static inline void list_prepend(struct list *list, struct list_node *node, void *item) {
    list_insert_after(&list->ends, node, item);
}

static inline void list_append(struct list *list, struct list_node *node, void *item) {
    list_insert_after(list->ends.previous, node, item);
}

/* Does nothing if the node is in no list. */
static inline void list_remove(struct list_node *node) {
    if (!is_listed(node)) {
        return;
    }
    node->previous->next = node->next;
    node->next->previous = node->previous;
    *node = (struct list_node){0};
}

#endif
