/* Runs the matcher of the Mosquitto plugin for a test, and prints one sign for each question.
 *
 * A question is a list and a message, which each end with NUL. A message is `p` or `d`, its QoS, its retain flag and its topic.
 * A subscription begins with `s`, and its flag says whether it may be partial. */

#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>

#include "../../deploy/mosquitto/matcher.c"
#include "../../deploy/mosquitto/subscription_matcher.c"

int main(void)
{
    char *list = NULL;
    char *text = NULL;
    size_t list_size = 0;
    size_t text_size = 0;
    while (getdelim(&list, &list_size, '\0', stdin) > 0 && getdelim(&text, &text_size, '\0', stdin) > 3) {
        struct message message = {.is_delivery = text[0] == 'd', .qos = text[1] - '0', .retain = text[2] == '1', .topic = text + 3};
        struct subscription subscription = {.filter = message.topic, .qos = message.qos, .may_be_partial = message.retain};
        putchar("+-?"[text[0] == 's' ? match_subscription(list, &subscription) : match_message(list, &message)]);
    }
    free(list);
    free(text);
    return 0;
}
