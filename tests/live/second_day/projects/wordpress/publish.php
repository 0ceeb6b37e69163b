<?php
// Publishes a post with an upload. For the title "up", it first installs the site.
$title = $_GET['title'];
define('WP_INSTALLING', $title == 'up');
function wp_new_blog_notification() {}
require __DIR__ . '/wp-load.php';
if (WP_INSTALLING) {
    require ABSPATH . 'wp-admin/includes/upgrade.php';
    define('WP_SITEURL', 'http://' . $_SERVER['HTTP_HOST']);
    wp_install('Blog', 'ann', 'ann@blog.test', false);
    update_option('uploads_use_yearmonth_folders', 0);
    wp_delete_post(1, true);
}
wp_insert_post(['post_title' => $title, 'post_status' => 'publish']);
echo wp_upload_bits("$title.txt", null, $title)['error'] ?: 'published';
